/**
 * The dead letters of a consumer group, kept in the queue `TOPIC.GROUP.dead`. On its first delivery from that queue, a message
 * is refused with the group's failure reason, which dead-letters it there. It reaches the handler only after a redrive, which
 * a record marks.
 */

import { FormatTooNewError, isRefusal } from '../../../../core/errors/errors.ts'
import { checkResponse } from '../../../../core/errors/http-response.ts'
import { traceHeaders } from '../../../../core/observability/tracing/propagation.ts'
import { encryptedBodyBytesMax } from '../../../../core/ports/data/encryption.ts'
import type { LogEntry } from '../../../../core/ports/log-store.ts'
import type { HoldfastNode, Page } from '../../../../core/ports/node.ts'
import { checkRedrive, type DeadLetter } from '../../queue/dead-letters.ts'
import { reportedRefusal } from '../../queue/failure.ts'
import { Body, versionHeader } from '../../queue/payloads.ts'
import { queue } from '../../queue/queue.ts'
import type { DeadQueue, GroupDefinition } from '../types.ts'
import { createOriginalStore, type Original } from './originals.ts'

/** Only the messages of a group's queue have it. */
export const reasonHeader = 'group-reason'
const attemptsHeader = 'group-attempts'
/** The key, on engines whose queues refuse one. */
const keyHeader = 'group-key'
const originalVersionHeader = 'group-version'
/** Holds the rest of the original message. See `originals.ts`. */
const originalHeader = 'group-original'
/** The version of a dead letter whose body is truncated. */
const shortened = 'shortened'
const letterHeaders = new Set([
  reasonHeader,
  attemptsHeader,
  keyHeader,
  originalVersionHeader,
  originalHeader,
])
const bodyLengthMax = 262_144
const traceLengthMax = 600
/** The markers of redriven messages. They are kept for as long as a handler may still be retrying. */
const space = 'topic-redriven'
const redrivenRetainMs = 30 * 86_400_000

type Letter = Pick<DeadLetter, 'id' | 'key' | 'headers' | 'payload'>
type RestoredMessage = Omit<Letter, 'payload'> & { readonly body: string }

/** Lets a dead letter of the group `label` reach the handler when it is redriven. */
export async function markRedriven(node: HoldfastNode, label: string, id: string): Promise<void> {
  const records = await node.port('records')
  const write = { space, key: `${label}/${id}`, value: '1', expiresInMs: redrivenRetainMs }
  // A conflict means that it is already marked.
  await records.put({ ...write, expected: 'absent' })
}

export function createDeadQueue<Payload>({
  log: { node },
  payloads,
  label,
}: GroupDefinition<Payload>): DeadQueue<Payload> {
  const name = `${label}.dead`
  const inner = queue<unknown>(node, name)
  const originalStore = createOriginalStore(node, label)
  const keyOf = (id: string): string => `${label}/${id}`

  async function isRedriven(id: string): Promise<boolean> {
    return (await (await node.port('records')).get(space, keyOf(id))) !== undefined
  }

  /** The message as it was in the topic. Handlers pass headers on, so those of the letter, with its stack trace, are left out. */
  async function restore({ id, key, headers, payload }: Letter): Promise<RestoredMessage> {
    const reference = headers[originalHeader]
    const userHeaders = Object.fromEntries(
      Object.entries(headers).filter(([header]) => !letterHeaders.has(header)),
    )
    const original = reference === undefined ? {} : await originalStore.load(id, reference)
    const version = headers[originalVersionHeader]
    const hasVersion = version !== undefined && version !== shortened
    return {
      id,
      key: original.key ?? headers[keyHeader] ?? key,
      body: original.body ?? (original.isText ? String(payload) : JSON.stringify(payload)),
      headers: {
        ...userHeaders,
        ...(hasVersion && { [versionHeader]: version }),
        ...original.headers,
      },
    }
  }

  async function* list(page?: Page): AsyncIterable<DeadLetter> {
    for await (const letter of inner.deadLetters(page)) {
      const { key, ...message } = await restore(letter)
      // The first delivery by the queue was no attempt.
      const attempts = Number(letter.headers[attemptsHeader] ?? 1) + letter.attempts - 1
      const payload = await payloads.decodeForDisplay(message)
      yield { ...letter, key, headers: message.headers, payload, attempts }
    }
  }

  return {
    async add(entry, reason, attempts) {
      const { id, position } = entry
      const { body, key, headers, original } = splitForQueue(entry, node.encryption.isOn)
      const hasKeys = (await node.port('queues')).capabilities.orderByKey !== 'refused'
      const isWhole = Object.keys(original).length === 0
      const allHeaders = {
        ...(key === undefined || hasKeys ? {} : { [keyHeader]: key }),
        ...headers,
        [reasonHeader]: reason,
        [attemptsHeader]: String(attempts),
        ...(isWhole ? {} : { [originalHeader]: await originalStore.store(id, position, original) }),
      }
      const ordered = key !== undefined && hasKeys ? { key } : {}
      await inner.send(new Body(body, '1'), { id, ...ordered, headers: allHeaders, throttle: true })
    },
    consume(handler, options) {
      return inner.consume(async (payload, delivery) => {
        const { id, headers } = delivery
        if (!(await isRedriven(id))) return reportedRefusal(headers[reasonHeader] ?? 'given up')
        const { key, ...message } = await restore({ ...delivery, payload })
        if (!payloads.canDecode(message)) {
          throw new FormatTooNewError(
            `message ${id} needs a version or a codec that this process lacks: ${message.headers[versionHeader] ?? 1}`,
          )
        }
        const original = { ...delivery, key, headers: message.headers }
        const result = await handler(await payloads.decode(message), original)
        checkResponse(result)
        const reference = headers[originalHeader]
        if (reference !== undefined && !isRefusal(result)) await originalStore.expire(id, reference)
        return result
      }, options)
    },
    list,
    async redrive(selector, rate) {
      checkRedrive(node, selector, rate)
      const ids: string[] = []
      if (Array.isArray(selector)) ids.push(...selector)
      else {
        const isSelected = typeof selector === 'function' ? selector : () => true
        for await (const letter of list()) if (await isSelected(letter)) ids.push(letter.id)
      }
      for (const id of ids) await markRedriven(node, label, id)
      return ids.length === 0 ? 0 : inner.redrive(ids, rate)
    },
    count: async () => (await inner.stats()).dead,
  }
}

/** Divides a message into what a queue accepts, with a body of JSON, and the rest. */
function splitForQueue({ key, headers = {}, body }: LogEntry, isEncrypted: boolean) {
  const { [versionHeader]: version, traceparent: _, tracestate: __, ...others } = headers
  const trace = traceHeaders(headers) ?? {}
  const parsed = reserialize(body)
  const json = parsed === undefined ? JSON.stringify(body) : body
  const fits = isEncrypted
    ? new TextEncoder().encode(json).length <= encryptedBodyBytesMax
    : json.length <= bodyLengthMax
  const keyFits = key !== undefined && key.length <= 200 && key.trim() !== ''
  const traceFits = Object.values(trace).join('').length <= traceLengthMax
  const hasMore = Object.keys(others).length > 0 || !traceFits || !fits
  const isExact = fits && (parsed === undefined || parsed === body)
  const original: Original = {
    ...(hasMore && { headers }),
    ...(key !== undefined && !keyFits && { key }),
    ...(isExact ? parsed === undefined && { isText: true } : { body }),
  }
  const form = fits ? version : shortened
  return {
    body: fits ? json : JSON.stringify(`${body.slice(0, 1_000)}…`),
    key: keyFits ? key : undefined,
    headers: {
      ...(traceFits && trace),
      ...(form !== undefined && { [originalVersionHeader]: form }),
    },
    original,
  }
}

/** The body as it will be after a queue has parsed it. `undefined`: it is not JSON. */
function reserialize(body: string): string | undefined {
  try {
    return JSON.stringify(JSON.parse(body))
  } catch {
    return undefined
  }
}
