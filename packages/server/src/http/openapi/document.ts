// Builds the OpenAPI 3.1 description of /kv/ and /v2/keys from zod schemas, and serves it.

import { z } from "zod";
import { NO_PARAMETERS } from "../kv/params.ts";
import type { Route } from "../kv/route.ts";
import { operations, type Operation } from "./operations.ts";
import { namedSchemas } from "./schemas.ts";

const PATH_PARAMETERS: Readonly<Record<string, string>> = {
  key: "The key without its leading slash. Slashes may be percent-encoded. Empty for the root.",
  id: "The lease ID.",
};

/** Creates `GET /kv/openapi.json`, which needs no credentials. The first request builds the description. */
export function openApiRoutes(): Route[] {
  let text: string | null = null;
  const handle: Route["handle"] = (call) => {
    call.query(NO_PARAMETERS);
    return call.jsonText((text ??= JSON.stringify(openApiDocument())));
  };
  return [{ method: "GET", path: "/kv/openapi.json", handle }];
}

function openApiDocument(): object {
  const named = namedSchemas();
  const registry = z.registry<{ id: string }>();
  for (const [id, schema] of Object.entries(named)) registry.add(schema, { id });
  // Generators name their types after components, so every body becomes one.
  const refer: Refer = (schema, id) => {
    if (!registry.has(schema)) registry.add(schema, { id: id.charAt(0).toUpperCase() + id.slice(1) });
    return { $ref: uriOf(registry.get(schema)?.id ?? id) };
  };
  const paths: Record<string, Record<string, object>> = {};
  for (const [line, operation] of Object.entries(operations(named))) {
    const [method = "", path = ""] = line.split(" ");
    (paths[path] ??= {})[method.toLowerCase()] = describe(path, { error: named.Error, ...operation }, refer);
  }
  const { schemas } = z.toJSONSchema(registry, { io: "input", uri: uriOf });
  for (const schema of Object.values(schemas)) {
    delete schema.$id;
    delete schema.$schema;
  }
  return {
    openapi: "3.1.0",
    info: { title: "kv", version: "1", description: "The /kv/ API, and the keys of the etcd v2 API." },
    servers: [{ url: "/" }],
    security: [{}, { basic: [] }],
    paths,
    components: { schemas, securitySchemes: { basic: { type: "http", scheme: "basic" } } },
  };
}

type Refer = (schema: z.ZodType, id: string) => object;

function uriOf(id: string): string {
  return `#/components/schemas/${id}`;
}

function describe(path: string, operation: Operation & { error: z.ZodType }, refer: Refer): object {
  const { id, summary, query = {}, headers = {}, body, form, error } = operation;
  const json = (schema: z.ZodType, name: string): object => ({
    "application/json": { schema: refer(schema, name) },
  });
  const responses = Object.entries(operation.responses).map(([status, response]) => {
    if (response === null) return [status, { description: "Success." }];
    if (response instanceof z.ZodType)
      return [status, { description: "Success.", content: json(response, `${id}Response`) }];
    return [status, { description: response[1], content: { [response[0]]: { schema: { type: "string" } } } }];
  });
  const content =
    (body && json(body, `${id}Body`)) ??
    (form && { "application/x-www-form-urlencoded": { schema: refer(form, `${id}Form`) } });
  const inPath = [...path.matchAll(/\{(\w+)\}/g)].map(([, name = ""]) => {
    return {
      name,
      in: "path",
      required: true,
      description: PATH_PARAMETERS[name],
      schema: { type: "string" },
    };
  });
  return {
    operationId: id,
    summary,
    parameters: [...inPath, ...parameters("query", query), ...parameters("header", headers)],
    requestBody: content && { required: true, content },
    responses: {
      ...Object.fromEntries(responses),
      default: { description: "An error. Match on errorCode.", content: json(error, "Error") },
    },
  };
}

function parameters(location: "query" | "header", shape: z.ZodRawShape): object[] {
  return Object.entries(shape).map(([name, type]) => {
    const { $schema: _, description, ...schema } = z.toJSONSchema(type);
    return { name, in: location, description, schema };
  });
}
