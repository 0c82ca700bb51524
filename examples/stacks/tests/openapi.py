"""Validates the document of the service at this address, and a real problem against it."""

import json
import sys
from http.client import HTTPConnection

import jsonschema
import openapi_spec_validator

connection = HTTPConnection(sys.argv[1], timeout=60)
connection.request("GET", "/openapi.json")
document = json.load(connection.getresponse())
for version in (document["openapi"], "3.0.3"):
    document["info"].pop("license", None)
    openapi_spec_validator.validate(document | {"openapi": version})

connection.request("POST", "/charges")
response = connection.getresponse()
problem = json.load(response)
reference = document["paths"]["/charges"]["post"]["responses"][str(response.status)]["$ref"]
described = document["components"]["responses"][reference.rpartition("/")[2]]
assert problem["type"] in described["description"]
schema = described["content"][response.getheader("content-type")]["schema"]
jsonschema.validate(problem, schema | {"components": document["components"]})
