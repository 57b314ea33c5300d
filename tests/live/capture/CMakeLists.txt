# capture_script(name label [ENVIRONMENT variable=value] [AS test]): NAME.py on capture_world.py.
function(capture_script name label)
  cmake_parse_arguments(arg "" "AS;ENVIRONMENT" "" ${ARGN})
  set(test live/capture_${name})
  if(arg_AS)
    set(test ${arg_AS})
  endif()
  add_test(NAME ${test}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py ${treaty_SOURCE_DIR}
                   $<TARGET_FILE:treatyd> $<TARGET_FILE:treaty_cli> $<TARGET_FILE:treaty-proxy>)
  set_tests_properties(${test} PROPERTIES LABELS ${label} TIMEOUT 600 ENVIRONMENT "${arg_ENVIRONMENT}")
endfunction()

capture_script(routes live)
capture_script(admin live)
capture_script(agent live)
capture_script(direct long)
capture_script(guard long)
capture_script(books long)
capture_script(switch long)
capture_script(operations long)
# On the newest server too. The label mysql is the suite that installs it.
capture_script(routes mysql AS mysql/capture_routes ENVIRONMENT SERVERS_POSTGRESQL=postgresql18)
