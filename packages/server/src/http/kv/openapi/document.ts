// Builds the OpenAPI 3.1 description of /kv/ and /v2/keys from zod schemas.

import { z } from "zod";
import { openApiPath, type Route } from "../../routing/route.ts";
import { v2Operations, type Operation, type Operations } from "./operations.ts";
import { namedSchemas, type Schemas } from "../../routing/schemas.ts";

const PATH_PARAMETERS: Readonly<Record<string, string>> = {
  key: "The key without its leading slash. Slashes may be percent-encoded. Empty for the root.",
  user: "A user name.",
  id: "The lease ID.",
  file: "A name from the list of files.",
};

/** Returns the operations of `routes` and of /v2/keys. */
export function operations(routes: readonly Route[], schemas: Schemas): Operations {
  const declared = routes
    .filter(({ dialect }) => !dialect)
    .map(({ method, path, id, summary, query, headers, body, responses }): [string, Operation] => [
      `${method} ${openApiPath(path)}`,
      {
        id,
        summary,
        query: query?.shape,
        headers,
        body: body?.schema,
        bodyType: body?.type,
        responses: responses(schemas),
      },
    ]);
  return { ...Object.fromEntries(declared), ...v2Operations(schemas) };
}

/** Returns the description of `routes` and of /v2/keys. */
export function openApiDocument(routes: readonly Route[]): object {
  const named = namedSchemas();
  const registry = z.registry<{ id: string }>();
  for (const [id, schema] of Object.entries(named)) registry.add(schema, { id });
  // Generators name their types after components, so every body becomes one.
  const refer: Refer = (schema, id) => {
    if (!registry.has(schema)) registry.add(schema, { id: id.charAt(0).toUpperCase() + id.slice(1) });
    return { $ref: uriOf(registry.get(schema)?.id ?? id) };
  };
  const paths: Record<string, Record<string, object>> = {};
  for (const [line, operation] of Object.entries(operations(routes, named))) {
    const [method = "", path = ""] = line.split(" ");
    (paths[path] ??= {})[method.toLowerCase()] = describe(path, operation, named, refer);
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

function describe(path: string, operation: Operation, named: Schemas, refer: Refer): object {
  const { id, summary, query = {}, headers = {}, body, bodyType, form } = operation;
  const { default: error = named.Error, ...successes } = operation.responses;
  const json = (schema: z.ZodType, name: string): object => ({
    "application/json": { schema: refer(schema, name) },
  });
  const responses = Object.entries(successes).map(([status, response]) => {
    if (response === null) return [status, { description: "Success." }];
    if (response instanceof z.ZodType)
      return [status, { description: "Success.", content: json(response, `${id}Response`) }];
    return [status, { description: response[1], content: { [response[0]]: { schema: { type: "string" } } } }];
  });
  const content =
    (bodyType && { [bodyType]: { schema: { type: "string", format: "binary" } } }) ??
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
    // Omit defaults, because some are internal values such as Infinity. The descriptions state them.
    const { $schema: _, default: _default, description, ...schema } = z.toJSONSchema(type);
    return { name, in: location, description, schema };
  });
}
