/**
 * The session cookies of one response. Handlers and other middleware can change headers until they are sent, so the
 * cookies and `Cache-Control: no-store` are restored after every such change.
 */
import type { ServerResponse } from 'node:http'
import { overridesCacheControl } from '../../../core/runtime/http/shared-caches.ts'
import { setHeadHeaders } from './server-response.ts'

/** Every `Set-Cookie` line that was issued for a response, oldest first. The last of each name counts. */
export type IssuedCookies = readonly string[]

/** A header and its new lines. Without lines it is removed. */
type Correction = readonly [name: string, lines: readonly string[]]

const nameOf = (line: string): string => line.slice(0, line.indexOf('='))

/** What must change so that the response has its cookies and no cache stores it. */
export function headerCorrections(
  issued: IssuedCookies,
  names: readonly string[],
  linesOf: (name: string) => readonly string[],
): Correction[] {
  const latest = new Map(issued.map((line) => [nameOf(line), line]))
  const others = linesOf('set-cookie').filter((line) => !issued.includes(line))
  const keepsEncoding = /no-transform/i.test(linesOf('cache-control').join())
  const present = linesOf('set-cookie').filter((line) => issued.includes(line))
  const isComplete =
    present.length === latest.size && [...latest.values()].every((line) => present.includes(line))
  const caching = keepsEncoding ? 'no-store, no-transform' : 'no-store'
  const corrections = names.filter(overridesCacheControl).map((name): Correction => [name, []])
  if (!isComplete) corrections.push(['set-cookie', [...others, ...latest.values()]])
  if (linesOf('cache-control').join() !== caching) corrections.push(['cache-control', [caching]])
  return corrections
}

const setters = new WeakMap<ServerResponse, (line: string) => void>()

/** Sets a session cookie on a response of `node:http` or `node:http2`. */
export function setNodeCookie(response: ServerResponse, line: string): void {
  const set = setters.get(response) ?? guardHeaders(response)
  setters.set(response, set)
  set(line)
}

function guardHeaders(response: ServerResponse): (line: string) => void {
  const issued: string[] = []
  const { setHeader, removeHeader, writeHead } = response
  const linesOf = (name: string): string[] => [response.getHeader(name) ?? []].flat().map(String)

  function correct(): void {
    for (const [name, lines] of headerCorrections(issued, response.getHeaderNames(), linesOf)) {
      if (lines.length === 0) removeHeader.call(response, name)
      else setHeader.call(response, name, name === 'set-cookie' ? lines : lines.join())
    }
  }

  for (const method of ['setHeader', 'appendHeader', 'removeHeader'] as const) {
    const original = response[method]
    Reflect.set(response, method, (...values: unknown[]): unknown => {
      const result: unknown = Reflect.apply(original, response, values)
      correct()
      return result
    })
  }
  // Headers that are passed here need not go through `setHeader`.
  response.writeHead = (status: number, ...rest: unknown[]): ServerResponse => {
    setHeadHeaders(response, rest)
    const reason = rest.filter((value) => typeof value === 'string')
    return Reflect.apply(writeHead, response, [status, ...reason])
  }
  return (line) => {
    issued.push(line)
    correct()
  }
}
