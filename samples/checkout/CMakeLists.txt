if(NOT TARGET treaty)
  return()
endif()

file(GLOB common CONFIGURE_DEPENDS common/*.c)
add_library(checkout STATIC ${common})
target_include_directories(checkout PUBLIC ${treaty_SOURCE_DIR})
target_link_libraries(checkout PUBLIC
  treaty PkgConfig::MHD PkgConfig::CURL PkgConfig::CJSON PkgConfig::PQ
  PkgConfig::MYSQL PkgConfig::SQLITE Threads::Threads)

# A service's folder has one file for each mode; notify is a single file.
foreach(service order user goods notify)
  file(GLOB sources CONFIGURE_DEPENDS ${service}/*.c ${service}.c)
  add_executable(checkout-${service} ${sources})
  target_link_libraries(checkout-${service} PRIVATE checkout)
endforeach()

# What the program `demo` here starts, and nothing else.
add_custom_target(demo DEPENDS treatyd treaty_cli checkout-order checkout-user
                               checkout-goods checkout-notify)

# The services of polyglot/ need only these.
add_custom_target(demo-polyglot DEPENDS treatyd treaty_cli treaty-proxy)

# Events and the flash sale need the brokers' libraries; without them the demo has neither.
if(TARGET treaty-consume AND TARGET treaty-relay)
  add_executable(checkout-mails events/mails.c)
  target_link_libraries(checkout-mails PRIVATE checkout treaty-consume)
  add_executable(checkout-parcels events/parcels.c events/parcels_amqp.c
                                  events/parcels_nats.c)
  target_link_libraries(checkout-parcels PRIVATE checkout PkgConfig::RABBITMQ
                                                 PkgConfig::NATS)
  add_executable(checkout-shop flash_sale/shop.c flash_sale/stock.c
                               flash_sale/orders.c)
  target_link_libraries(checkout-shop PRIVATE checkout PkgConfig::HIREDIS)
  add_dependencies(demo checkout-mails checkout-parcels checkout-shop treaty-relay)
endif()
