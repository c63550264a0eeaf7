/**
 * The HTTP endpoint: `POST /inventory/v1/reserve` with JSON in and out. A stream has one line of JSON for each item.
 */
import type { HttpExchange } from '../../runtime/http/exchange.ts'
import { problem } from '../http/problem.ts'
import { type ExposedProcedure, Rejected, toEndpointProblem } from './exposed-procedure.ts'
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
  { signal, bytesMax }: { readonly signal: AbortSignal; readonly bytesMax: number },
): Promise<void> {
  const output = await procedure.call(exchange, () => readJson(exchange, bytesMax), { signal })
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

async function readJson(exchange: HttpExchange, bytesMax: number): Promise<unknown> {
  // No form of a web page can send this type.
  const type = exchange.header('content-type') ?? ''
  if (!/^application\/json\s*(;|$)/i.test(type)) throw new Rejected(wrongType)
  const decoder = new TextDecoder('utf-8', { fatal: true })
  let text = ''
  let sizeBytes = 0
  try {
    for await (const chunk of exchange.body()) {
      sizeBytes += chunk.length
      if (sizeBytes > bytesMax) break
      text += decoder.decode(chunk, { stream: true })
    }
    if (sizeBytes === 0) return undefined
    if (sizeBytes <= bytesMax) return JSON.parse(text + decoder.decode())
  } catch {
    throw new Rejected(notJson)
  }
  throw new Rejected(problem(413, 'too-large', 'invalid', `The body is over ${bytesMax} bytes.`))
}
