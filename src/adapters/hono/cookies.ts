/**
 * Session cookies in Hono. Earlier middleware can change the response after ours has returned, and Hono has no later
 * hook. It reads `context.res` last of all, so the headers are corrected whenever that is read.
 */
import type { ServerResponse } from 'node:http'
import type { Context } from 'hono'
import {
  headerCorrections,
  type IssuedCookies,
  setNodeCookie,
} from '../core/response/response-cookies.ts'

const cookies = new WeakMap<Context, string[]>()

export function setHonoCookie(context: Context, line: string): void {
  const issued = cookies.get(context) ?? []
  if (issued.length === 0) guardResponse(context, issued)
  cookies.set(context, issued)
  issued.push(line)
  // On Node's server, a handler can also write to the raw response.
  const raw: ServerResponse | undefined = context.env?.outgoing
  if (raw?.headersSent === false) setNodeCookie(raw, line)
}

function guardResponse(context: Context, issued: IssuedCookies): void {
  const prototype: object = Object.getPrototypeOf(context)
  const set = (response?: Response): void => void Reflect.set(prototype, 'res', response, context)

  function get(): Response {
    const response: Response = Reflect.get(prototype, 'res', context)
    if (!context.finalized) return response
    const { headers } = response
    const names: string[] = []
    headers.forEach((_value, name) => void names.push(name))
    const corrections = headerCorrections(issued, names, (name) =>
      name === 'set-cookie' ? headers.getSetCookie() : [headers.get(name) ?? ''],
    )
    if (corrections.length === 0 || response.bodyUsed || response.body?.locked) return response
    // A copy, because the handler's response may be immutable, or shared between requests.
    const copy = new Response(response.body, response)
    for (const [name, lines] of corrections) {
      copy.headers.delete(name)
      for (const line of lines) copy.headers.append(name, line)
    }
    // Otherwise Hono would copy the old headers over the new ones.
    set(undefined)
    set(copy)
    return copy
  }

  Object.defineProperty(context, 'res', { configurable: true, get, set })
}
