/**
 * The dead letters of a consumer group, kept in the queue `TOPIC.GROUP.dead`. On its first delivery from that queue, a message
 * is refused with the group's failure reason, which dead-letters it there. It reaches the handler only after a redrive, which
 * a record marks.
 */

import { FormatTooNewError, isRefusal } from '../../../errors.ts'
import { traceHeaders } from '../../../observability/tracing/propagation.ts'
import { encryptedBodyBytesMax } from '../../../ports/data/encryption.ts'
import type { LogEntry } from '../../../ports/log-store.ts'
import type { HoldfastNode, Page } from '../../../ports/node.ts'
import { checkRedrive, type DeadLetter } from '../../queue/dead-letters.ts'
import { reportedRefusal } from '../../queue/failure.ts'
import { Body, versionHeader } from '../../queue/payloads.ts'
import { queue } from '../../queue/queue.ts'
import type { DeadQueue, GroupDefinition } from '../contract.ts'
import { type Original, originals } from './originals.ts'

/** Only the messages of a group's queue have it. */
export const reasonHeader = 'group-reason'
const attemptsHeader = 'group-attempts'
/** The key, on engines whose queues refuse one. */
const keyCopy = 'group-key'
const versionCopy = 'group-version'
/** Holds the rest of the original message. See `originals.ts`. */
const originalHeader = 'group-original'
/** The version of a dead letter whose body is truncated, so that release 0.2 does not handle it. */
const shortened = 'shortened'
const letterHeaders = new Set([reasonHeader, attemptsHeader, keyCopy, versionCopy, originalHeader])
const bodyLengthMax = 262_144
const traceLengthMax = 600
/** The markers of redriven messages. They are kept for as long as a handler may still be retrying. */
const space = 'topic-redriven'
const releasedMs = 30 * 86_400_000

type Letter = Pick<DeadLetter, 'id' | 'key' | 'headers' | 'payload'>
type Restored = Omit<Letter, 'payload'> & { readonly body: string }

/** Lets a dead letter of the group `label` reach the handler when it is redriven. */
export async function releaseLetter(node: HoldfastNode, label: string, id: string): Promise<void> {
  const records = await node.port('records')
  const write = { space, key: `${label}/${id}`, value: '1', expiresInMs: releasedMs }
  // A conflict means that it is already marked.
  await records.put({ ...write, expected: 'absent' })
}

export function deadQueue<Payload>({
  log: { node },
  payloads,
  label,
}: GroupDefinition<Payload>): DeadQueue<Payload> {
  const name = `${label}.dead`
  const made = queue<unknown>(node, name)
  const stored = originals(node, label)
  const keyOf = (id: string): string => `${label}/${id}`

  async function isReleased(id: string): Promise<boolean> {
    return (await (await node.port('records')).get(space, keyOf(id))) !== undefined
  }

  /** The message as it was in the topic. Handlers pass headers on, so those of the letter, with its stack trace, are left out. */
  async function restored({ id, key, headers, payload }: Letter): Promise<Restored> {
    const reference = headers[originalHeader]
    const kept = Object.fromEntries(
      Object.entries(headers).filter(([one]) => !letterHeaders.has(one)),
    )
    const original = reference === undefined ? {} : await stored.load(id, reference)
    const version = headers[versionCopy]
    const isOwn = version !== undefined && version !== shortened
    return {
      id,
      key: original.key ?? headers[keyCopy] ?? key,
      body: original.body ?? (original.isText ? String(payload) : JSON.stringify(payload)),
      headers: { ...kept, ...(isOwn && { [versionHeader]: version }), ...original.headers },
    }
  }

  async function* letters(page?: Page): AsyncIterable<DeadLetter> {
    for await (const letter of made.deadLetters(page)) {
      const { key, ...message } = await restored(letter)
      // The first delivery by the queue was no attempt.
      const attempts = Number(letter.headers[attemptsHeader] ?? 1) + letter.attempts - 1
      const payload = await payloads.shown(message)
      yield { ...letter, key, headers: message.headers, payload, attempts }
    }
  }

  return {
    async bury(entry, reason, attempts) {
      const { id, position } = entry
      const { body, key, headers, original } = letterOf(entry, node.encryption.isOn)
      const hasKeys = (await node.port('queues')).capabilities.orderByKey !== 'refused'
      const isWhole = Object.keys(original).length === 0
      const own = {
        ...(key === undefined || hasKeys ? {} : { [keyCopy]: key }),
        ...headers,
        [reasonHeader]: reason,
        [attemptsHeader]: String(attempts),
        ...(isWhole ? {} : { [originalHeader]: await stored.store(id, position, original) }),
      }
      const ordered = key !== undefined && hasKeys ? { key } : {}
      await made.send(new Body(body, '1'), { id, ...ordered, headers: own })
    },
    consume(handler, options) {
      return made.consume(async (payload, delivery) => {
        const { id, headers } = delivery
        if (!(await isReleased(id))) return reportedRefusal(headers[reasonHeader] ?? 'given up')
        const { key, ...message } = await restored({ ...delivery, payload })
        if (!payloads.knows(message)) {
          throw new FormatTooNewError(
            `message ${id} needs a version or a codec that this process lacks: ${message.headers[versionHeader] ?? 1}`,
          )
        }
        const original = { ...delivery, key, headers: message.headers }
        const answer = await handler(await payloads.decode(message), original)
        const reference = headers[originalHeader]
        if (reference !== undefined && !isRefusal(answer)) await stored.expire(id, reference)
        return answer
      }, options)
    },
    letters,
    async redrive(which, pace) {
      checkRedrive(node, which, pace)
      const ids: string[] = []
      if (Array.isArray(which)) ids.push(...which)
      else {
        const chosen = typeof which === 'function' ? which : () => true
        for await (const letter of letters()) if (await chosen(letter)) ids.push(letter.id)
      }
      for (const id of ids) await releaseLetter(node, label, id)
      return ids.length === 0 ? 0 : made.redrive(ids, pace)
    },
    count: async () => (await made.stats()).dead,
  }
}

/** Divides a message into what a queue accepts, with a body of JSON, and the rest. */
function letterOf({ key, headers = {}, body }: LogEntry, isEncrypted: boolean) {
  const { [versionHeader]: version, traceparent: _, tracestate: __, ...others } = headers
  const trace = traceHeaders(headers) ?? {}
  const parsed = reserialized(body)
  const json = parsed === undefined ? JSON.stringify(body) : body
  const fits = isEncrypted
    ? new TextEncoder().encode(json).length <= encryptedBodyBytesMax
    : json.length <= bodyLengthMax
  const isKey = key !== undefined && key.length <= 200 && key.trim() !== ''
  const isTrace = Object.values(trace).join('').length <= traceLengthMax
  const hasMore = Object.keys(others).length > 0 || !isTrace || !fits
  const isExact = fits && (parsed === undefined || parsed === body)
  const original: Original = {
    ...(hasMore && { headers }),
    ...(key !== undefined && !isKey && { key }),
    ...(isExact ? parsed === undefined && { isText: true } : { body }),
  }
  const form = fits ? version : shortened
  return {
    body: fits ? json : JSON.stringify(`${body.slice(0, 1_000)}…`),
    key: isKey ? key : undefined,
    headers: { ...(isTrace && trace), ...(form !== undefined && { [versionCopy]: form }) },
    original,
  }
}

/** The body as it will be after a queue has parsed it. `undefined`: it is not JSON. */
function reserialized(body: string): string | undefined {
  try {
    return JSON.stringify(JSON.parse(body))
  } catch {
    return undefined
  }
}
