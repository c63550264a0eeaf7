/**
 * Fencing over HTTP: the holder sends its token in a header, and the service that owns the resource refuses every token
 * below the largest that it has seen for the key. Requests for one key run one at a time, under a lock of the service, so
 * that an old request which has passed ends before a newer one begins.
 *
 * Not guaranteed: that order, if the service itself stands still for `ttlMs` inside a handler. A handler that writes to a
 * database closes this gap with `fence(tx, …)`. A token is no credential: a made-up large one shuts all holders out, so
 * authenticate first.
 */

import { isHoldfastError, StoreBusyError } from '../../../core/errors/errors.ts'
import { innerOutcomeOf } from '../../../core/errors/inner-outcome.ts'
import {
  requireBigint,
  requireFunction,
  requireObject,
  shownValue,
} from '../../../core/options/arguments.ts'
import { withDefault } from '../../../core/options/defaults.ts'
import { optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { requireDurableRecords, scopedKey } from '../ids/tool-part.ts'
import { toKeyText, toStoredKey } from '../lock/key-path.ts'
import { KeyedLeases } from '../lock/keyed-leases.ts'
import { createLeasePart } from '../lock/lock.ts'
import { requireLeaseOptions, ttlMsDefault } from '../lock/options.ts'
import { toPermit } from '../lock/permit.ts'
import type { Permit } from '../lock/types.ts'

const names = optionNames<HttpFenceOptions>({ ttlMs: true })

export interface HttpFenceOptions {
  /**
   * The TTL of the lock under which a handler runs, and how long a request waits for that lock before it gets 503. From
   * the engine's minimum to 86_400_000.
   * @defaultValue 30_000
   */
  readonly ttlMs: number
}

/** A `Request` of the Fetch standard, or a request of `node:http`, Express or Fastify. */
export interface FencedRequest {
  readonly headers: Headers | Readonly<Record<string, string | readonly string[] | undefined>>
}

export interface HttpFence {
  /**
   * Calls `next` if the request's token is not stale, and returns its result. Otherwise it returns a `Response` for you
   * to send: 428 (no token), 400 (malformed token), 412 (stale token) or 503 (try again).
   * @param next must finish its writes before it returns. Its signal aborts if the key's lock is lost, and
   * `handle` then throws `lease-lost`.
   */
  handle<Result>(
    key: string,
    request: FencedRequest,
    next: (passed: {
      readonly token: bigint
      readonly signal: AbortSignal
    }) => Result | Promise<Result>,
  ): Promise<Result | Response>
}

const header = 'fencing-token'
const space = 'http-fence'

/** Returns the `Fencing-Token` header that `httpFence` checks: `fetch(url, { headers: fenceHeaders(held) })`. */
export function fenceHeaders(held: { readonly token: bigint }): Record<string, string> {
  requireObject('the held lock', held)
  requireBigint('token', held.token, 1n)
  return { [header]: String(held.token) }
}

/**
 * Defines an HTTP fence, which rejects requests whose fencing token is smaller than the largest seen for their key.
 *
 * Requests for one key run one at a time. One record is kept for each key. A token is not a credential, so authenticate
 * the request first.
 *
 * @example
 * const reports = httpFence(node, 'report', { ttlMs: 10_000 })
 * const put = (request: Request) => reports.handle('2026', request, () => new Response('saved'))
 */
export function httpFence(
  node: HoldfastNode,
  name: string,
  given?: Partial<HttpFenceOptions>,
): HttpFence {
  const options = withDefault(given, 'ttlMs', ttlMsDefault)
  requireLeaseOptions('fence', node, name, options, names)
  const { ttlMs } = options
  const title = `fence "${name}"`
  return node.part('fence', name, { ttlMs }, () => {
    const locks = new KeyedLeases(node, { kind: 'fence', name, options: { ttlMs } }, toPermit)
    const part = createLeasePart(title, [locks])

    const handle: HttpFence['handle'] = async (key, request, next) => {
      const storedKey = toStoredKey(node.runtime, toKeyText(name, key))
      requireObject('headers of the request', request?.headers)
      requireFunction('next', next)
      const token = parseToken(request)
      if (typeof token !== 'bigint') return token
      let hasBegun = false
      try {
        const records = await requireDurableRecords(node, title)
        const work = async ({ isHeld, signal }: Permit) => {
          if (!(await acceptToken(records, scopedKey(name, storedKey), token))) {
            return problemResponse(
              412,
              `fencing token ${token} is stale: a newer holder has used this key`,
            )
          }
          if (!isHeld()) return problemResponse(503, 'another request for this key is in progress')
          hasBegun = true
          return next({ token, signal })
        }
        return await locks.rights.run(key, work, { waitMs: ttlMs })
      } catch (error) {
        if (hasBegun || !isHoldfastError(error) || innerOutcomeOf(error) === 'invalid') throw error
        return problemResponse(503, `the token could not be compared (${error.code})`)
      }
    }
    return { ...part, handle, start: () => requireDurableRecords(node, title).then(part.start) }
  })
}

function parseToken({ headers }: FencedRequest): bigint | Response {
  const sent =
    typeof headers.get === 'function' ? headers.get(header) : Reflect.get(headers, header)
  if (sent === null || sent === undefined)
    return problemResponse(428, `expected the header ${header}`)
  if (/^[1-9]\d{0,18}$/.test(sent) && BigInt(sent) < 2n ** 63n) return BigInt(sent)
  return problemResponse(
    400,
    `${header} is ${shownValue(sent)}; expected a whole number from 1 to 2^63 - 1`,
  )
}

async function acceptToken(records: RecordStore, key: string, token: bigint): Promise<boolean> {
  const record = await records.get(space, key)
  const highest = BigInt(record?.value ?? 0)
  if (token <= highest) return token === highest
  const expected = record?.version ?? 'absent'
  if ((await records.put({ space, key, expected, value: String(token) })) !== undefined) return true
  throw new StoreBusyError('a process that had lost the lock of this key wrote the token first')
}

/** Problem details, RFC 9457. */
const problemResponse = (status: number, detail: string): Response =>
  Response.json(
    { status, detail },
    { status, headers: { 'content-type': 'application/problem+json' } },
  )
