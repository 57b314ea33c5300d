#!/usr/bin/env python3
"""docs/openapi.json describes the HTTP door that there is.

usage: openapi.py SOURCE_DIR

Its paths and methods are those of http/routes.c, the codes of its problems
those of http/answer.c (and of docs/reference/http-api.md), the members of its bodies those
that the door reads, its statuses those of base/status.c, both ways; and it is
an OpenAPI 3.1 document whose references, schemas and examples hold. That real
answers are as it says is tested by tests/live/script/openapi.py.
"""
import glob
import json
import os
import re
import sys

sys.path.append(os.path.join(sys.argv[1], "tests"))
from libraries import jsonschema  # noqa: E402

source, = sys.argv[1:]
wrong = []
PREFIX, PROBES = "/api/v1/", ("/healthz", "/readyz")
# Said of no operation: of paths and methods that are none, and of any request.
EVERYWHERE = {"NotFound", "MethodNotAllowed"}
METHODS = ("get", "post", "delete")
# Which schema a table of members in the door is: (file, table) to its name, or
# to those that share it.
TABLES = {
    ("http/route/login.c", "login_members"): ["Credentials"],
    ("http/route/login.c", "password_members"): ["PasswordChange"],
    ("http/route/user.c", "new_members"): ["NewUser"],
    ("http/route/user.c", "change_members"): ["UserChange"],
    ("http/route/token.c", "members"): ["NewToken"],
    ("http/route/token.c", "set_members"): ["TokenChange"],
    ("http/route/group.c", "members"): ["GroupMove"],
    ("http/route/hold.c", "members"): ["HoldRelease"],
    ("http/route/tx.c", "begin_members"): ["Begin"],
    ("http/route/tx.c", "report_members"): ["Report"],
    ("http/route/tx.c", "decision_members"): ["Decision"],
    ("http/route/branch.c", "members"): ["BranchTcc", "BranchSaga", "BranchXa",
                                   "BranchAt", "BranchMessage"],
    ("http/route/capture.c", "capture_members"): ["Capture"],
    ("http/route/capture.c", "change_members"): ["CapturedChange"],
    ("http/route/tx.c", "work_members"): ["Work"],
    ("http/route/queue.c", "queue_members"): ["Queue"],
    ("http/route/branch.c", "lock_members"): ["LockKey"],
    ("http/recipient.c", "delivery_members"): ["Delivery"],
    ("http/route/message.c", "members"): ["Message"],
    ("http/route/message.c", "cancel_members"): ["Cancellation"],
    ("http/route/message.c", "reserve_members"): ["Reservation"],
    ("http/route/topic.c", "members"): ["Subscribe"],
    ("http/route/key.c", "members"): ["KeyOrder"],
    ("http/route/saga.c", "start_members"): ["SagaStart"],
    ("http/route/saga.c", "forward_members"): ["Forward"],
    ("http/route/saga.c", "skip_members"): ["Skip"],
    ("http/route/saga_answer.c", "complete_members"): ["Complete", "CompleteByKey"],
    ("http/route/saga_answer.c", "refuse_members"): ["Refuse", "RefuseByKey"],
    ("http/oidc.c", "callback_members"): ["OidcCallback"],
    ("http/order.c", "order_members"): ["Order"],
    ("http/route/batch.c", "members"): ["Batch"],
    ("http/route/job.c", "job_members"): ["NewJob"],
    ("http/route/job.c", "reason_members"): ["JobReason"],
    ("http/route/group.c", "members"): ["GroupMove"],
    ("http/route/operate.c", "release_members"): ["Release"],
    ("http/route/action.c", "members"): ["Resolve"],
    ("http/route/action.c", "row_members"): ["SeenRow"],
}
KINDS = {"TEXT": "string", "NUMBER": "integer", "FLAG": "boolean",
         "OBJECT": "object", "LIST": "array"}
MAXIMA = {"TEXT": "maxLength", "NUMBER": "maximum", "LIST": "maxItems"}


def read(path):
    with open(os.path.join(source, path), encoding="utf-8") as f:
        return f.read()


def compare(what, here, there):
    for name in sorted(here - there):
        wrong.append("%s: %s is not in docs/openapi.json" % (what, name))
    for name in sorted(there - here):
        wrong.append("%s: docs/openapi.json has %s, which is not there" %
                     (what, name))


def unique(pairs):
    names = [name for name, _ in pairs]
    wrong.extend("%s is there twice" % name for name in set(names)
                 if names.count(name) > 1)
    return dict(pairs)


doc = json.loads(read("docs/openapi.json"), object_pairs_hook=unique)
schemas = doc["components"]["schemas"]
responses = doc["components"]["responses"]
operations = [(method, path, item[method]) for path, item in
              doc["paths"].items() for method in item]


def resolve(ref):
    at = doc
    for part in ref.removeprefix("#/").split("/"):
        if part not in at:
            wrong.append("%s leads nowhere" % ref)
            return {}
        at = at[part]
    return at


def of(thing):
    return resolve(thing["$ref"]) if "$ref" in thing else thing


# ---- the door ----

def check_routes():
    text = read("tc/door/http/routes.c")
    short = dict(re.findall(r'#define (\w+) +"(.*)"', text))
    here, asked = set(), set()
    for method, path in re.findall(
            r'\{ "([A-Z]+)", (.*?),\s+(?:true|false),', text):
        for name, means in short.items():
            path = re.sub(r"\b%s\b" % name, '"%s"' % means, path)
        path, query, _ = re.sub(r'" "|"', "", path).partition("?")
        if path.startswith(PREFIX) or path in PROBES:
            here.add("%s %s" % (method, path))
        # The other probes accept a query, but read none.
        if query and (path.startswith(PREFIX) or path == "/readyz"):
            asked.add("%s %s" % (method, path))
    if len(here) < 30:
        wrong.append("only %d routes were found" % len(here))
    there = {"%s %s" % (method.upper(), re.sub(r"\{\w+\}", "{}", path)):
             {of(p)["in"] for p in operation.get("parameters", ())}
             for method, path, operation in operations}
    compare("routes", here, set(there))
    compare("routes with a query", asked,
            {route for route, inside in there.items() if "query" in inside})


def check_security():
    """What the door lets nobody do unasked asks who it is."""
    free = set(re.findall(r'"([^"?]+)\??", (?:true|false), ACTION_PROBE,',
                          read("tc/door/http/routes.c")))
    for method, path, operation in operations:
        where = "%s %s" % (method.upper(), path)
        if (path in free) != (operation.get("security") == []):
            wrong.append(where + ": who may ask is not as in the door")
        if (path in free) == ("unauthenticated" in "".join(
                "".join(codes_of(of(response))[1]) for status, response in
                operation["responses"].items() if status == "401")):
            wrong.append(where + ": 401 is or is not possible")
        for needs in operation.get("security", doc["security"]):
            for name in needs:
                resolve("#/components/securitySchemes/" + name)


def codes_of(response):
    """Status and codes of a problem."""
    if response["content"] != {"application/problem+json": {
            "schema": {"$ref": "#/components/schemas/Problem"}}}:
        wrong.append("%s: this error is no Problem" % response["description"])
    return response["x-problem"]["status"], response["x-problem"]["codes"]


def check_codes():
    table = read("tc/door/http/answer.c")
    problems = re.findall(r'\[(PROBLEM_\w+)\] = \{ (\d+), "(\w+)"', table)
    here = {(code, int(status)) for _, status, code in problems}
    known = {code for code, _ in here}
    compare("codes", known,
            set(schemas["Problem"]["properties"]["code"]["enum"]))
    said = set()
    for name, response in responses.items():
        status, codes = codes_of(response)
        said |= set(codes)
        for code in codes:
            if code in known and (code, status) not in here:
                wrong.append("%s: %s is not %d" % (name, code, status))
    compare("codes of answers", known, said)
    door = "".join(read(f) for f in door_files() if f.endswith(".c")
                   and not f.endswith("answer.c"))
    for name, _, code in problems:
        if not re.search(r"\b%s\b" % name, door):
            wrong.append("no answer of the door has the code " + code)
    page = read("docs/reference/http-api.md").split("\n## Errors")[1]
    compare("codes in docs/reference/http-api.md", set(re.findall(
        r"`(\w+)`", "".join(row.split("|")[2] for row in page.splitlines()
                            if re.match(r"\| \d", row)))), known)


def door_files():
    return [os.path.relpath(f, source) for f in glob.glob(
        os.path.join(source, "tc/door/**/*.[ch]"), recursive=True)]


def constants():
    out = {}
    for path in [*(os.path.relpath(f, source) for folder in ("base", "tc/auth")
                   for f in glob.glob(os.path.join(source, folder, "*.h"))),
                 "base/wire/receipt.h",
                 *(f for f in door_files() if "http" in f)]:
        for name, value in re.findall(r"^#define (\w+) +(.+?)\s*(?:/\*.*)?$",
                                      read(path), re.M):
            out.setdefault(name, value)
    return out


def number(text, known):
    for _ in range(3):
        text = re.sub(r"[A-Z]\w+", lambda m: known.get(m[0], m[0]), text)
    text = text.replace("4294967295U", "4294967295")
    text = re.sub(r"UINT64_C\((\d+)\)", r"\1", text)
    text = text.replace("UINT32_MAX", "4294967295").strip()
    return eval(text) if re.fullmatch(r"[\d\s()*+<-]+", text) else None


def members_of(file, table):
    text = read("tc/door/" + file)
    body = re.search(r"struct field %s\[\] = \{\n(.*?)\n\};" % table, text,
                     re.S)[1]
    for name, kind, needed, most in re.findall(
            r"FIELD\(struct \w+,\s+(\w+),\s+FIELD_(\w+),\s+(\w+),\s+([^)]+)\)",
            body):
        yield name, kind, needed == "true", most
    for name, kind, most in re.findall(
            r"DELIVERY\((\w+), FIELD_(\w+), ([^)]+)\)", body):
        yield name, kind, False, most
    if "RECEIPT_FIELD(" in body:
        yield "receipt", "FLAG", False, "0"


def check_member(where, schema, name, kind, most):
    says = of(schema["properties"][name])
    types = says.get("type", [])
    types = [types] if isinstance(types, str) else types
    if "const" in says or "enum" in says:
        return
    if kind in KINDS and KINDS[kind] not in types:
        wrong.append("%s: %s is no %s" % (where, name, kind))
    if kind in MAXIMA and says.get(MAXIMA[kind]) != most:
        wrong.append("%s: %s may be up to %s, not %s" %
                     (where, name, most, says.get(MAXIMA[kind])))


def check_members():
    known = constants()
    for (file, table), names in TABLES.items():
        here = {m[0]: m for m in members_of(file, table)}
        where = "%s, %s" % (file, table)
        if not here:
            wrong.append(where + ": no members were found")
        there = set()
        for schema_name in names:
            schema = schemas[schema_name]
            there |= set(schema["properties"])
            if schema.get("additionalProperties") is not False:
                wrong.append(schema_name + " is not strict")
            for name, (_, kind, needed, most) in here.items():
                if name not in schema["properties"]:
                    continue
                check_member(schema_name, schema, name, kind,
                             number(most, known))
                if needed and name not in schema.get("required", ()):
                    wrong.append("%s: %s is needed" % (schema_name, name))
        compare(where, set(here), there)
    tables = {(os.path.relpath(f, "tc/door"), name) for f in door_files()
              for name in re.findall(r"struct field (\w+)\[\] =", read(f))}
    compare("tables of members", tables, set(TABLES))


def check_statuses():
    text = read("base/status.c")
    for schema, prefix in (("TransactionStatus", "GTX"),
                           ("BranchStatus", "BRANCH")):
        names = re.findall(r'\[%s_\w+\] = "(\w+)"' % prefix,
                           re.sub(r"=\s+", "= ", text))
        if names != schemas[schema]["enum"]:
            wrong.append(schema + " is not as in base/status.c")
    kinds = re.findall(r'\[HISTORY_\w+\] = "(\w+)"', read("tc/core/parts/names.c"))
    if kinds != schemas["HistoryKind"]["enum"]:
        wrong.append("HistoryKind is not as in tc/core/parts/names.c")
    version = re.search(r"project\(treaty VERSION ([\d.]+)",
                        read("CMakeLists.txt"))[1]
    if doc["info"]["version"] != version:
        wrong.append("info.version is not %s" % version)


# ---- the document itself ----

def refs_in(thing):
    if isinstance(thing, dict):
        for key, value in thing.items():
            if key == "$ref":
                yield value
            elif key != "examples":
                yield from refs_in(value)
    elif isinstance(thing, list):
        for value in thing:
            yield from refs_in(value)


def check_references():
    used = set(refs_in(doc))
    for ref in used:
        resolve(ref)
    for kind, things in doc["components"].items():
        for name in things:
            if "#/components/%s/%s" % (kind, name) not in used and \
                    name not in EVERYWHERE and kind != "securitySchemes":
                wrong.append("components/%s/%s is not used" % (kind, name))


def validator(schema):
    """Of a schema of the document, whose references are found in it."""
    return jsonschema.Draft202012Validator(
        {"allOf": [schema], "components": doc["components"]})


def check_schemas():
    for name, schema in schemas.items():
        try:
            jsonschema.Draft202012Validator.check_schema(schema)
        except jsonschema.SchemaError as error:
            wrong.append("%s: %s" % (name, error.message))


def check_parameters(where, path, operation):
    params = [of(p) for p in operation.get("parameters", ())]
    inside = {p["name"] for p in params if p["in"] == "path"}
    if inside != set(re.findall(r"\{(\w+)\}", path)):
        wrong.append(where + ": its path has other parameters")
    for p in params:
        if p["in"] not in ("path", "query", "header") or "schema" not in p or \
                (p["in"] == "path" and not p.get("required")):
            wrong.append("%s: parameter %s" % (where, p["name"]))


def check_body(where, operation):
    content = operation["requestBody"]["content"]["application/json"]
    if not content["examples"]:
        wrong.append(where + ": its body has no example")
    for name, example in content["examples"].items():
        for error in validator(content["schema"]).iter_errors(example["value"]):
            wrong.append("%s: example %s: %s" % (where, name, error.message))


def check_operation(method, path, operation):
    where = "%s %s" % (method.upper(), path)
    if method not in METHODS or set(operation) - {
            "operationId", "tags", "summary", "description", "parameters",
            "requestBody", "responses", "security"}:
        wrong.append(where + ": members that OpenAPI does not know")
    if not set(operation["tags"]) <= {tag["name"] for tag in doc["tags"]}:
        wrong.append(where + ": a tag that is not there")
    check_parameters(where, path, operation)
    if "requestBody" in operation:
        check_body(where, operation)
    if (method == "post") != ("requestBody" in operation):
        wrong.append(where + ": a POST has a body, others have none")
    for status, response in operation["responses"].items():
        response = of(response)
        if "description" not in response:
            wrong.append("%s: %s says nothing" % (where, status))
        if "4" <= status < "6" and codes_of(response)[0] != int(status):
            wrong.append("%s: %s is another status" % (where, status))
    if "default" not in operation["responses"]:
        wrong.append(where + ": a generated client would drop a 429")
    if not any(s.startswith("2") for s in operation["responses"]):
        wrong.append(where + ": no good answer")


def check_document():
    if not re.fullmatch(r"3\.1\.\d", doc["openapi"]) or set(doc) - {
            "openapi", "info", "servers", "tags", "paths", "components",
            "security"}:
        wrong.append("this is no OpenAPI 3.1 document")
    names = [operation["operationId"] for _, _, operation in operations]
    if len(names) != len(set(names)):
        wrong.append("an operationId is there twice")
    for method, path, operation in operations:
        check_operation(method, path, operation)


def main():
    for check in (check_routes, check_security, check_codes, check_members,
                  check_statuses,
                  check_references, check_schemas, check_document):
        check()
    for line in wrong:
        print(line)
    return 1 if wrong else 0


sys.exit(main())
