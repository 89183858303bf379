# Each release serves the projects of all earlier ones, back to the version in the soname.
set(PACKAGE_VERSION "0.3.0")
if(PACKAGE_FIND_VERSION VERSION_GREATER PACKAGE_VERSION)
  set(PACKAGE_VERSION_COMPATIBLE FALSE)
elseif(PACKAGE_FIND_VERSION_RANGE)
  if(PACKAGE_VERSION VERSION_LESS PACKAGE_FIND_VERSION_MAX OR
      (PACKAGE_VERSION VERSION_EQUAL PACKAGE_FIND_VERSION_MAX AND
        PACKAGE_FIND_VERSION_RANGE_MAX MATCHES "INCLUDE"))
    set(PACKAGE_VERSION_COMPATIBLE TRUE)
  else()
    set(PACKAGE_VERSION_COMPATIBLE FALSE)
  endif()
elseif(PACKAGE_FIND_VERSION VERSION_LESS "0.1")
  set(PACKAGE_VERSION_COMPATIBLE FALSE)
else()
  set(PACKAGE_VERSION_COMPATIBLE TRUE)
  if(PACKAGE_FIND_VERSION VERSION_EQUAL PACKAGE_VERSION)
    set(PACKAGE_VERSION_EXACT TRUE)
  endif()
endif()

# install.sh records the processor. CMAKE_SYSTEM_PROCESSOR is free text, and names the host if a
# project sets only a cross compiler, so a package is skipped only if all evidence is against it.
unset(_logdrive_processor)
include("${CMAKE_CURRENT_LIST_DIR}/logdrive-processor.cmake" OPTIONAL)
get_filename_component(_logdrive_c "${CMAKE_C_COMPILER}" NAME)
get_filename_component(_logdrive_cxx "${CMAKE_CXX_COMPILER}" NAME)
string(TOLOWER "${CMAKE_SYSTEM_PROCESSOR} ${CMAKE_LIBRARY_ARCHITECTURE} ${_logdrive_c} \
  ${_logdrive_cxx} ${CMAKE_C_COMPILER_TARGET} ${CMAKE_CXX_COMPILER_TARGET}" _logdrive_wanted)
string(REPLACE amd64 x86_64 _logdrive_wanted "${_logdrive_wanted}")
string(REPLACE arm64 aarch64 _logdrive_wanted "${_logdrive_wanted}")
if(_logdrive_processor AND _logdrive_wanted MATCHES "x86_64|aarch64" AND
    NOT _logdrive_wanted MATCHES "${_logdrive_processor}")
  set(PACKAGE_VERSION "${PACKAGE_VERSION} (${_logdrive_processor})")
  set(PACKAGE_VERSION_UNSUITABLE TRUE)
endif()
