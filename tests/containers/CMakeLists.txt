# image.py, kubernetes.py and rolling.py need root and minutes; `make soak` runs them.
add_test(NAME containers/manifests
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/manifests.py ${treaty_BINARY_DIR} $<TARGET_FILE:treatyd>
                 $<TARGET_FILE:treaty-proxy>)
set_tests_properties(containers/manifests PROPERTIES LABELS tidy TIMEOUT 600)
