/**
 * The HTTP endpoint: `POST /inventory/v1/reserve` with JSON in and out. A stream has one line of JSON for each item.
 */
import type { HttpExchange } from '../../../core/runtime/http/exchange.ts'
import { problem } from '../http/problem.ts'
import { type ExposedProcedure, Rejected, toEndpointProblem } from './exposed-procedure.ts'
import { gunzip, type InputLimits, readBytes } from './gzip.ts'
import { jsonText } from './json-schema.ts'

const notJson = problem(400, 'invalid-argument', 'invalid', 'The body is not JSON in UTF-8.')
const wrongType = problem(415, 'invalid-argument', 'invalid', 'Send application/json.')

export function httpPath({ route: { service }, name }: ExposedProcedure): string {
  return `/${service.name}/v${service.version}/${name}`
}

/** @throws an error for `toEndpointProblem`, but only before the response has begun. */
export async function handleHttpCall(
  procedure: ExposedProcedure,
  exchange: HttpExchange,
  signal: AbortSignal,
  limits: InputLimits,
): Promise<void> {
  const output = await procedure.call(exchange, () => readJson(exchange, limits), { signal })
  if (procedure.isStream) {
    const lines = toJsonLines(output as AsyncIterable<unknown>)
    await exchange.respondStream(200, { 'content-type': 'application/x-ndjson' }, lines)
  } else exchange.respond(200, { 'content-type': 'application/json' }, jsonText(output))
}

async function* toJsonLines(items: AsyncIterable<unknown>): AsyncIterable<string> {
  try {
    for await (const item of items) yield `{"item":${jsonText(item)}}\n`
  } catch (error) {
    yield `{"problem":${jsonText(toEndpointProblem(error).body)}}\n`
  }
}

async function readJson(exchange: HttpExchange, limits: InputLimits): Promise<unknown> {
  // No form of a web page can send this type.
  const type = exchange.header('content-type') ?? ''
  if (!/^application\/json\s*(;|$)/i.test(type)) throw new Rejected(wrongType)
  try {
    const sent = await readBytes(
      exchange.body(),
      limits.bytesMax,
      exchange.header('content-length'),
    )
    const isGzip = exchange.header('content-encoding')?.toLowerCase() === 'gzip'
    const bytes = isGzip ? await gunzip(sent, limits) : sent
    if (bytes.length === 0) return undefined
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes))
  } catch (error) {
    throw error instanceof Rejected ? error : new Rejected(notJson)
  }
}
