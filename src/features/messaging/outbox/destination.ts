/**
 * Destinations of an outbox: queues and topics by name, since what is stored must be sent by a process that never
 * called `send`.
 */
import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { SendOptions } from '../queue/queue.ts'
import type { EntryOptions } from '../topic/topic-sender.ts'

/** A queue or a topic. */
export interface Destination<Payload, Options extends EntryOptions = SendOptions> {
  readonly name: string
  send(payload: Payload, options?: Options): Promise<{ readonly id: string }>
}

/** The destination's send options without `waitMs` and `signal`, because the message is sent in the background. */
export type SentLater<Options extends EntryOptions = SendOptions> = Omit<
  Options,
  'waitMs' | 'signal'
>

/** The options of a message to a remote branch. */
export interface RemoteSendOptions {
  /**
   * Messages with the same id and payload have the same `gid`, so the service applies only one. 1 to 200 characters.
   * @defaultValue a new id for each call
   */
  readonly id?: string
  /**
   * An outbox delivers messages with the same key one at a time, in order. 1 to 200 characters.
   * @defaultValue no order
   */
  readonly key?: string
}

const kinds = ['queue', 'topic', 'job-inlet'] as const

/**
 * @returns an address such as `queue/orders`.
 * @throws {InvalidArgumentError} the destination does not belong to this node, so no relay could find it.
 */
export function addressOf(node: HoldfastNode, to: object): `${(typeof kinds)[number]}/${string}` {
  const { name } = (to ?? {}) as { readonly name?: unknown }
  for (const kind of kinds) {
    if (typeof name !== 'string') break
    if (node.findPart(kind, name) === to || node.hadPart?.(kind, name, to)) return `${kind}/${name}`
  }
  throw new InvalidArgumentError(
    `to is ${shownValue(to)}; expected a queue or a topic of the same node, or the remoteBranch() in the definition's option \`to\``,
  )
}

/** @throws {ConfigurationError} this process has not defined it. */
export function resolveDestination(node: HoldfastNode, address: string): Destination<unknown> {
  const [kind = '', name = ''] = address.split(/\/(.*)/s)
  const part = node.findPart(kind, name)
  if (part !== undefined) return part as unknown as Destination<unknown>
  throw new ConfigurationError(
    `${kind} "${name}" is not defined in this process; define it wherever the outbox is defined`,
  )
}
