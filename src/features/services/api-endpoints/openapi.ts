/**
 * OpenAPI 3.1 for the HTTP endpoints: a JSON document, and an HTML page without scripts.
 */

import { escapeHtml } from '../../../core/runtime/text/html.ts'
import type { ExposedProcedure } from './exposed-procedure.ts'
import { httpPath } from './http-endpoint.ts'
import type { JsonSchema } from './json-schema.ts'

const failures =
  'A problem document (RFC 9457): 400 invalid, 409 refused, 429 over a limit, 503 not applied, 504 outcome unknown.'
const problemSchema = {
  type: 'object',
  required: ['title', 'status', 'detail', 'code', 'outcome'],
  properties: {
    title: { type: 'string' },
    status: { type: 'integer' },
    detail: { type: 'string' },
    code: { type: 'string' },
    outcome: { enum: ['not-applied', 'unknown', 'invalid'] },
  },
}
const idempotencyKey = {
  name: 'Idempotency-Key',
  in: 'header',
  description: 'Equal keys of one caller give the handler equal ids.',
  schema: { type: 'string', maxLength: 200 },
}

export function openApiDocument(title: string, procedures: readonly ExposedProcedure[]): object {
  const schemas: Record<string, unknown> = {}

  /** References within a schema start at its own root, which moves here. */
  function component(name: string, schema: object): object {
    const $ref = `#/components/schemas/${name}`
    schemas[name] = JSON.parse(JSON.stringify(schema), (key, value) =>
      key === '$ref' && typeof value === 'string' ? value.replace(/^#/, $ref) : value,
    )
    return { $ref }
  }

  const problem = component('Problem', problemSchema)
  const paths = procedures.map((procedure) => {
    const { route, input, output, isStream } = procedure
    const operationId = httpPath(procedure).slice(1).replaceAll('/', '.')
    const item = component(`${operationId}.output`, output)
    const content = isStream
      ? { 'application/x-ndjson': { schema: { type: 'object', properties: { item, problem } } } }
      : { 'application/json': { schema: item } }
    const schema = component(`${operationId}.input`, input ?? { type: 'object' })
    const post = {
      operationId,
      tags: [route.service.name],
      ...(route.tokens && { security: [{ bearer: [] }] }),
      parameters: [idempotencyKey],
      requestBody: { required: true, content: { 'application/json': { schema } } },
      responses: {
        200: { description: isStream ? 'One line for each item.' : 'The output.', content },
        default: {
          description: failures,
          content: { 'application/problem+json': { schema: problem } },
        },
      },
    }
    return [httpPath(procedure), { post }]
  })
  const versions = new Set(
    procedures.map(({ route: { service } }) => `${service.name} ${service.version}`),
  )
  return {
    openapi: '3.1.0',
    info: { title, version: [...versions].join(', ') },
    paths: Object.fromEntries(paths),
    components: { schemas, securitySchemes: { bearer: { type: 'http', scheme: 'bearer' } } },
  }
}

export function openApiPage(title: string, procedures: readonly ExposedProcedure[]): string {
  const renderSchema = (heading: string, schema: JsonSchema | undefined): string =>
    `<div><h3>${heading}</h3><pre>${escapeHtml(JSON.stringify(schema, null, 2) ?? 'nothing')}</pre></div>`
  const sections = procedures.map(
    (procedure) =>
      `<h2>POST <code>${escapeHtml(httpPath(procedure))}</code></h2>
<section>${renderSchema('Takes', procedure.input)}${renderSchema(procedure.isStream ? 'Streams' : 'Returns', procedure.output)}</section>`,
  )
  return `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>${escapeHtml(title)}</title>
<style>
:root { color-scheme: light dark; font: 16px/1.5 system-ui }
body { max-width: 60rem; margin: auto; padding: 1rem }
section { display: grid; gap: 1rem; grid-template-columns: repeat(auto-fit, minmax(18rem, 1fr)) }
pre { overflow: auto; padding: 1rem; background: #8882 }
</style>
<h1>${escapeHtml(title)}</h1>
<p>Send <code>application/json</code>. For programs: <a href="openapi.json">openapi.json</a>.</p>
<p><b>Failures.</b> ${failures}</p>
${sections.join('\n')}
`
}
