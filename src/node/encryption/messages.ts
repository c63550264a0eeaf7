/**
 * Encryption of the messages of queues and logs: body and headers together, and the reasons of dead letters.
 *
 * A message of an unknown secret is passed on encrypted, and consumers leave it to other processes. A changed or forged
 * one gets a body that no codec reads, so it becomes a dead letter without reaching a handler. Queues and logs that other
 * programs own are left alone, because those programs have no secret.
 */

import { errorFields } from '../../core/errors/describe-error.ts'
import { outcomeOf } from '../../core/errors/errors.ts'
import { shorten } from '../../core/errors/shorten.ts'
import type { Observer } from '../../core/observability/observer.ts'
import {
  baseQueueName,
  type Encryption,
  encryptedBodyBytesMax,
  forgedPrefix,
  isEncrypted,
  requireEncryptable,
} from '../../core/ports/data/encryption.ts'
import { messageDigest, schemeOf } from '../../core/ports/data/message-digest.ts'
import type { ListedMessage } from '../../core/ports/data/queue-admin.ts'
import { isReservedHeader } from '../../core/ports/data/queue-message.ts'
import type { LogEntry, LogPage, LogStore } from '../../core/ports/log-store.ts'
import {
  deadLetterHeaders,
  type QueueMessage,
  type QueueStore,
} from '../../core/ports/queue-store.ts'

/** Engines and the composed store route by these headers. */
const isRouting = (name: string): boolean => name !== 'holdfast-version' && isReservedHeader(name)
/** This many three-byte characters, once encrypted, still fit the limit of 4_096 for a reason. */
const reasonLengthMax = 980

function pickHeaders({ headers = {} }: LogEntry, areRouting: boolean): Record<string, string> {
  const chosen = Object.entries(headers).filter(([name]) => isRouting(name) === areRouting)
  return Object.fromEntries(chosen)
}

function withContent<Message extends LogEntry>(
  { headers: _, ...message }: Message,
  body: string,
  headers: Record<string, string>,
): Message {
  return { ...message, body, ...(Object.keys(headers).length > 0 && { headers }) } as Message
}

function messageCipher(
  inner: QueueStore | LogStore,
  encryption: Encryption,
  observer: Observer,
  kind: 'queue' | 'log',
) {
  const placeOf = (name: string, { id, key = '' }: LogEntry) => [kind, name, id, key]
  return {
    encrypt<Message extends LogEntry>(name: string, message: Message): Message {
      if (inner.isExisting?.(name)) return message
      const { body } = message
      // An unreadable message is stored unchanged when a long delay or a redrive publishes it again.
      if (body.startsWith(forgedPrefix))
        return { ...message, body: body.slice(forgedPrefix.length) }
      if (!encryption.isOn || isEncrypted(body)) return message
      requireEncryptable('body', body, encryptedBodyBytesMax)
      const text = `${JSON.stringify(pickHeaders(message, false))}\n${body}`
      const stored = encryption.encrypt(text, placeOf(name, message))
      return withContent(message, stored, pickHeaders(message, true))
    },
    decrypt<Message extends LogEntry>(name: string, message: Message): Message {
      if (inner.isExisting?.(name)) return message
      try {
        const text = encryption.decrypt(message.body, placeOf(name, message))
        if (!isEncrypted(message.body)) return message
        const end = text.indexOf('\n')
        const headers = { ...pickHeaders(message, true), ...JSON.parse(text.slice(0, end)) }
        return withContent(message, text.slice(end + 1), headers)
      } catch (error) {
        observer.event('decryptionFailed', errorFields(error))
        if (outcomeOf(error) !== 'invalid') return message
        // The dead letter of a log is a copy, which must fit into a queue.
        const body = kind === 'log' ? message.body.slice(0, 1_000) : message.body
        return { ...message, body: forgedPrefix + body }
      }
    },
  }
}

/** A plain digest would confirm a guess of the payload. Each secret has its own scheme, so a retry matches across a rotation. */
function withKeyedDigest(encryption: Encryption, message: QueueMessage): QueueMessage {
  const { id, body, digest } = message
  if (digest === undefined || !isEncrypted(body)) return message
  const scheme = encryption.digest(`scheme ${schemeOf(digest)}`, body)
  const content = encryption.digest(`message ${digest} ${id}`, body)
  return { ...message, digest: messageDigest(scheme, [content]) }
}

export function encryptedQueues(
  inner: QueueStore,
  encryption: Encryption,
  observer: Observer,
): QueueStore {
  const cipher = messageCipher(inner, encryption, observer, 'queue')
  const { capabilities, inspection, admin } = inner
  function decryptReason(queue: string, stored: string): string {
    try {
      return encryption.decrypt(stored, ['reason', baseQueueName(queue)])
    } catch {
      return stored // engines write plain reasons of their own
    }
  }
  const decryptListed = (queue: string, entry: ListedMessage): ListedMessage => ({
    ...entry,
    message: cipher.decrypt(baseQueueName(queue), entry.message),
    ...(entry.reason !== undefined && { reason: decryptReason(queue, entry.reason) }),
  })
  return {
    capabilities,
    declare: (queue, settings) => inner.declare(queue, settings),
    isExisting: (queue) => inner.isExisting?.(queue) ?? false,
    stats: (queue) => inner.stats(queue),
    cancel: (queue, id) => inner.cancel(queue, id),
    cancelledAgoMs: async (queue, id) => inner.cancelledAgoMs?.(queue, id),
    publish: async (queue, message) =>
      inner.publish(
        queue,
        withKeyedDigest(encryption, cipher.encrypt(baseQueueName(queue), message)),
      ),
    receive(queue, options, receiver) {
      const home = baseQueueName(queue)
      const messageSource = inner.receive(queue, options, {
        delivered(delivery) {
          let message = cipher.decrypt(home, delivery.message)
          const reason = message.headers?.[deadLetterHeaders.reason]
          if (reason !== undefined) {
            const plain = { [deadLetterHeaders.reason]: decryptReason(queue, reason) }
            message = { ...message, headers: { ...message.headers, ...plain } }
          }
          receiver.delivered({ ...delivery, message })
        },
        lost: (receipt) => receiver.lost(receipt),
      })
      return {
        settle(receipt, settlement) {
          const isPlain = !encryption.isOn || inner.isExisting?.(home)
          if (settlement.outcome !== 'dead' || isPlain)
            return messageSource.settle(receipt, settlement)
          const reason = encryption.encrypt(shorten(settlement.reason, reasonLengthMax), [
            'reason',
            home,
          ])
          return messageSource.settle(receipt, { ...settlement, reason })
        },
        ...(messageSource.limit && { limit: (count: number) => messageSource.limit?.(count) }),
        stop: () => messageSource.stop(),
      }
    },
    ...(admin && {
      admin: {
        ...admin,
        async list(queue, query) {
          const page = await admin.list(queue, query)
          return { ...page, messages: page.messages.map((entry) => decryptListed(queue, entry)) }
        },
        find: async (queue, id) =>
          (await admin.find(queue, id)).map((entry) => decryptListed(queue, entry)),
      },
    }),
    ...(inspection && {
      inspection: {
        deadLetters: async (queue, page) =>
          (await inspection.deadLetters(queue, page)).map((letter) => ({
            ...letter,
            message: cipher.decrypt(baseQueueName(queue), letter.message),
            reason: decryptReason(queue, letter.reason),
          })),
        redrive: (queue, ids, positions) => inspection.redrive(queue, ids, positions),
      },
    }),
  }
}

export function encryptedLogs(
  inner: LogStore,
  encryption: Encryption,
  observer: Observer,
): LogStore {
  const cipher = messageCipher(inner, encryption, observer, 'log')
  const decryptPage = (log: string, page: LogPage): LogPage => ({
    ...page,
    entries: page.entries.map((entry) => cipher.decrypt(log, entry)),
  })
  return {
    capabilities: inner.capabilities,
    declare: (log, settings) => inner.declare(log, settings),
    isExisting: (log) => inner.isExisting?.(log) ?? false,
    at: (log, partition, time) => inner.at(log, partition, time),
    stats: (log, group) => inner.stats(log, group),
    ...(inner.advancePositions && { advancePositions: inner.advancePositions }),
    ...(inner.countPartitions && { countPartitions: inner.countPartitions }),
    ...(inner.deleteGroup && { deleteGroup: inner.deleteGroup }),
    ...(inner.onBacklog && { onBacklog: inner.onBacklog }),
    ...(inner.resume && { resume: inner.resume }),
    ...(inner.translate && { translate: inner.translate }),
    append: async (log, entry) => inner.append(log, cipher.encrypt(log, entry)),
    read: async (log, ...where) => decryptPage(log, await inner.read(log, ...where)),
    join: (log, group, options, work) =>
      inner.join(log, group, options, (partition) =>
        work({
          number: partition.number,
          revoked: partition.revoked,
          lost: partition.lost,
          read: async (page) => decryptPage(log, await partition.read(page)),
          commit: (position) => partition.commit(position),
        }),
      ),
  }
}
