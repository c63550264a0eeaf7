/**
 * The queue `TOPIC.GROUP.dead`, which takes the messages that must not stall their partition: dead letters, messages with a
 * key that are to be retried, and the later messages of such a key.
 *
 * A message's first deliveries from the queue repeat its failure in the partition, without a call of the handler. So the queue
 * dead-letters it, or applies the backoff and counts on from there. A record marks a message that was redriven.
 *
 * The headers of a letter (`letter-format.ts`) tell which of three kinds it is:
 *
 * - A dead letter has failed for good in its partition. Its delivery is refused, unless it has a marker.
 * - A retry has `retryHeader`. As many deliveries fail as it had attempts in the partition, and the next calls the handler.
 * - A follower has 0 attempts. It is here only because an earlier message of its key is, and goes straight to the handler.
 *
 * A letter with a `Turn` holds back the later messages of its key until that turn is finished (`held-keys.ts`).
 */

import {
  CapabilityMissingError,
  CorruptDataError,
  FormatTooNewError,
  isRefusal,
  type Refusal,
  refuse,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import { checkResponse } from '../../../../core/errors/http-response.ts'
import type { Page } from '../../../../core/ports/node.ts'
import { checkDiscard } from '../../dispatch/dead-letter-page.ts'
import { checkRedrive, type DeadLetter } from '../../queue/dead-letters.ts'
import { asReported } from '../../queue/failure.ts'
import type { Delivery, Handler } from '../../queue/handler.ts'
import { createPayloads, versionHeader } from '../../queue/payloads.ts'
import { type GroupQueue, queue } from '../../queue/queue.ts'
import type { DeadQueue, GroupDefinition } from '../types.ts'
import { FreedIds } from './freed-ids.ts'
import { HeldKeys } from './held-keys.ts'
import {
  attemptsHeader,
  type Letter,
  messageIdOf,
  originalHeader,
  reasonHeader,
  restore,
  retryHeader,
  toOutgoing,
} from './letter-format.ts'
import {
  chainedVersion,
  LetterSender,
  mark,
  parseTurn,
  readMarker,
  turnHeader,
} from './letter-sender.ts'
import { createOriginalStore } from './originals.ts'

/** Beyond the visibility timeout. Short, because a new owner of a partition reads these records. */
const finishedRetainMs = 3_600_000
/** A consumer must drop the letter, and none may be running. */
const discardedRetainMs = 30 * 86_400_000
/** Up to about 10_000 held keys. */
const statsPagesMax = 11

export function createDeadQueue<Payload>({
  log: { node },
  payloads,
  label,
}: GroupDefinition<Payload>): DeadQueue<Payload> {
  const name = `${label}.dead`
  const inner: GroupQueue = queue<unknown>(node, name)
  const originalStore = createOriginalStore(node, label)
  const keys = new HeldKeys(node, label)
  const freedIds = new FreedIds(node, label)
  const sender = new LetterSender({ node, label, queue: inner, keys, originals: originalStore })
  const letterPayloads = createPayloads<unknown>(`queue "${name}"`, {
    version: chainedVersion,
    upgrade: [(payload: unknown) => payload],
  })

  /** Shows a letter of the queue as the topic's message, with the number of calls that the handler has really had. */
  async function toDeadLetter(letter: DeadLetter): Promise<DeadLetter> {
    const { key, ...message } = await restore(originalStore, letter)
    const { headers } = letter
    const before = Number(headers[attemptsHeader] ?? 1)
    // The queue has repeated the attempts before a retry, and has used one delivery to repeat a dead letter.
    const isDeadOnArrival = before > 0 && !(retryHeader in headers) && letter.attempts > 0
    const attempts = isDeadOnArrival ? before + letter.attempts - 1 : letter.attempts
    const payload = await payloads.decodeForDisplay(message)
    return { ...letter, id: message.id, key, headers: message.headers, payload, attempts }
  }

  /** @throws what has happened to the message in its partition, if this delivery stands for that. */
  async function repeatFailure({ id, attempt, headers }: Delivery): Promise<void> {
    const { [reasonHeader]: reason = 'given up', [retryHeader]: retryAfterMs } = headers
    const before = Number(headers[attemptsHeader] ?? 1)
    const isRetried = retryAfterMs !== undefined
    const isFollower = before === 0
    const hasRepeatedAll = isRetried && attempt > before
    if (isFollower || hasRepeatedAll) return
    const marker = await readMarker(node, label, id)
    if (!isRetried && marker === undefined) throw asReported(refuse(reason))
    if (isRetried && marker !== 'redriven')
      throw asReported(new UnavailableError(reason, { details: { retryAfterMs } }))
  }

  async function callHandler(
    handler: Handler<Payload>,
    payload: unknown,
    delivery: Delivery,
  ): Promise<Refusal | undefined> {
    const { key, ...message } = await restore(originalStore, { ...delivery, payload })
    const { id, headers } = message
    if (!payloads.canDecode(message)) {
      throw new FormatTooNewError(
        `message ${id} needs a version or a codec that this process lacks: ${headers[versionHeader] ?? 1}`,
      )
    }
    const result = await handler(await payloads.decode(message), { ...delivery, id, key, headers })
    checkResponse(result)
    if (isRefusal(result)) return result
    node.observer.count('topicHandled', { group: label })
    return undefined
  }

  async function expireOriginal(letter: Pick<Letter, 'id' | 'headers'>): Promise<void> {
    const reference = letter.headers[originalHeader]
    if (reference !== undefined) await originalStore.expire(messageIdOf(letter), reference)
  }

  /** Call it before the letters are deleted: after a failure in between, no call would find them. */
  async function freeIds(letters: readonly DeadLetter[]): Promise<void> {
    for (const letter of letters) {
      try {
        const { key, ...message } = await restore(originalStore, letter)
        await freedIds.add({ ...message, ...(key !== undefined && { key }) })
      } catch (error) {
        // A letter that has lost its body must still be discarded.
        if (!(error instanceof CorruptDataError)) throw error
      }
    }
  }

  /** A broker deletes no dead letter, so its consumer drops one that is redriven after its turn. */
  async function discardOnBroker(letters: readonly DeadLetter[]): Promise<number> {
    const turns = letters.flatMap(({ headers }) => parseTurn(headers) ?? [])
    if (turns.length < letters.length) {
      throw new CapabilityMissingError(
        `the engine of queue "${name}" can discard only dead letters that hold a key; redrive the others, or delete them with the broker's tools`,
        { details: { queue: name, capability: 'admin' } },
      )
    }
    await freeIds(letters)
    for (const turn of turns) await sender.finish(turn, discardedRetainMs)
    return inner.redrive(letters.map(({ id }) => id))
  }

  return {
    keys,
    freedIds,
    async add(entry, partition, failure) {
      await sender.send(
        await toOutgoing(originalStore, node.encryption.isOn, entry, failure),
        `${partition}/${entry.position}`,
      )
    },
    async hold(entry, partition, failure) {
      const key = keys.nameOf(partition, entry.key as string)
      const letter = await toOutgoing(originalStore, node.encryption.isOn, entry, failure)
      // Not the message's own key, which dead letters have that hold nothing back.
      await sender.sendInTurn({ ...letter, key }, key, entry)
    },
    consume(handler, options, slots) {
      const retainMs = finishedRetainMs + (options.ttlMs ?? 0)
      const handle: Handler<unknown> = async (payload, delivery) => {
        const turn = parseTurn(delivery.headers)
        // A message whose turn is over was discarded, or is redelivered.
        const isFinished = turn !== undefined && (await sender.isFinished(turn))
        if (!isFinished) {
          await repeatFailure(delivery)
          const refusal = await callHandler(handler, payload, delivery)
          if (refusal !== undefined) return refusal
          // Another attempt may be running, which the next message of the key must not overtake.
          if (turn !== undefined) delivery.signal.throwIfAborted()
        }
        if (turn !== undefined) await sender.finish(turn, retainMs)
        await expireOriginal(delivery)
        return undefined
      }
      return inner.consume(handle, options, {
        slots,
        payloads: letterPayloads,
        holdsKey: ({ headers = {} }) => turnHeader in headers,
      })
    },
    async *list(page?: Page) {
      for await (const letter of inner.deadLetters(page)) yield await toDeadLetter(letter)
    },
    async redrive(selector, rate) {
      checkRedrive(node, selector, rate)
      const ids = new Set(typeof selector === 'object' ? selector : [])
      const given = new Set(ids)
      async function isSelected(letter: DeadLetter): Promise<boolean> {
        if (typeof selector === 'function') return selector(await toDeadLetter(letter))
        return selector === 'all' || given.has(messageIdOf(letter)) || given.has(letter.id)
      }
      /** The id of the first letter of each held key, which returns with any of the others. */
      const heads = new Map<string, string>()
      for await (const letter of inner.deadLetters()) {
        const key = parseTurn(letter.headers)?.key
        const head = (key && heads.get(key)) || letter.id
        if (key !== undefined) heads.set(key, head)
        if (!(await isSelected(letter))) continue
        ids.add(head)
        // A letter without attempts is only waiting behind its head.
        if (letter.attempts > 0) ids.add(letter.id)
      }
      // The markers come first, or `repeatFailure` would refuse the letters again.
      for (const id of ids) await mark(node, label, id, 'redriven')
      return ids.size === 0 ? 0 : inner.redrive([...ids], rate)
    },
    async discard(ids) {
      checkDiscard(ids)
      const given = new Set(ids)
      const letters: DeadLetter[] = []
      const keysWithLetters = new Set<string | undefined>()
      for await (const letter of inner.deadLetters()) {
        if (given.has(messageIdOf(letter)) || given.has(letter.id)) letters.push(letter)
        else keysWithLetters.add(parseTurn(letter.headers)?.key)
      }
      if (!(await sender.hasKeys())) return discardOnBroker(letters)
      await freeIds(letters)
      const count = await inner.discard([...new Set(letters.map(({ id }) => id))])
      for (const letter of letters) {
        const turn = parseTurn(letter.headers)
        // A key that keeps a message is finished with that one.
        if (turn !== undefined && !keysWithLetters.has(turn.key))
          await keys.finish(turn, finishedRetainMs)
        await expireOriginal(letter)
      }
      return count
    },
    async addToStats(inLog) {
      const { dead, ...inQueue } = await inner.stats()
      const hasKeys = await sender.hasKeys()
      let waiting = inQueue.waiting + inQueue.inFlight
      let { oldestMs } = inQueue
      // The queue knows neither the age of a message that is being retried, nor those that wait in records.
      const held = hasKeys && waiting === 0 ? [] : keys.list('', statsPagesMax)
      for await (const [, { last, done, sinceMs }] of held) {
        // The first unfinished message of the key is in the queue, and has been counted.
        if (!hasKeys) waiting += last - done - 1
        oldestMs = Math.max(oldestMs, Math.round(node.runtime.clock.wallMs() - sinceMs))
      }
      return {
        ...inLog,
        waiting: inLog.waiting + waiting,
        oldestMs: Math.max(inLog.oldestMs, waiting === 0 ? 0 : oldestMs),
        dead,
      }
    },
  }
}
