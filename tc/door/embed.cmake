# cmake -DIN=openapi.json -DOUT=openapi.c -P embed.cmake
# The file as a C array, and its hash as an ETag.
file(SHA256 ${IN} hash)
string(SUBSTRING ${hash} 0 32 tag)
file(WRITE ${OUT} "#include \"tc/door/http/openapi.h\"

const unsigned char http_openapi_json[] = {
#embed \"${IN}\"
};
const size_t http_openapi_json_len = sizeof http_openapi_json;
const char http_openapi_etag[] = \"\\\"${tag}\\\"\";
")
