/**
 * Sends messages to the queue of a consumer group, each once and those of a held key in order.
 *
 * The queues of brokers have no keys. There only the first message of a held key is in the queue, and the others wait in
 * records until the one before them is finished.
 *
 * A *letter* is a message of the topic in the form that this queue stores (`letter-format.ts`). A key is *held* while it has an
 * unfinished letter. Its later messages, the *followers*, become letters too, and each takes the key's next *turn*
 * (`held-keys.ts`).
 *
 * For example, message A of a key fails, and B follows it. On a queue with keys, both are sent at once, and the queue keeps
 * their order. On a queue without keys:
 * 1. `sendInTurn` sends A, because no turn is ahead of it.
 * 2. `sendInTurn` stores B in a record, and only then stores its turn. So a consumer that sees that turn can also find the letter.
 * 3. When A is handled or discarded, `finish` records that, sends B, and deletes the record of A, if it has one.
 *
 * After a crash, a step is repeated. The repeat claims the same id, so the queue drops it.
 */
import type { StoredEntry } from '../../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { idHeader } from '../../dispatch/consumed-queues.ts'
import { Body } from '../../queue/payloads.ts'
import type { Queue } from '../../queue/queue.ts'
import { updateRecord } from '../update-record.ts'
import type { HeldKeys, Turn } from './held-keys.ts'
import type { OriginalStore } from './originals.ts'

/** `KEY/NUMBER` of a `Turn`. */
export const turnHeader = 'group-turn'
/** The version of a letter that must send the next of its key. Release 0.6 would not, and leaves this version to others. */
export const chainedVersion = 2

export interface OutgoingLetter {
  readonly id: string
  readonly key?: string | undefined
  readonly body: string
  readonly headers: Readonly<Record<string, string>>
  /** The handler gets it without a redrive. */
  readonly isPending?: boolean
}

export interface LetterSenderOptions {
  readonly node: HoldfastNode
  readonly label: string
  readonly queue: Queue<unknown>
  readonly keys: HeldKeys
  readonly originals: OriginalStore
}

const idSpace = 'topic-letter-ids'
/** Longer than the queue remembers an id. */
const idRetainMs = 3_600_000
const followerSpace = 'topic-followers'
/**
 * A marker tells the consumer that a letter is for the handler, and not only on its way to the dead letters: an operator has
 * redriven it, or it is pending. Markers are kept for as long as a handler may still be retrying.
 */
const markerSpace = 'topic-redriven'
const markerRetainMs = 30 * 86_400_000
/** Release 0.6 passes a letter with either marker to the handler. */
const markers = { pending: '0', redriven: '1' } as const
const digestKey = new Uint8Array(32)

const formatTurn = ({ key, number }: Turn): string => `${key}/${number}`

export function parseTurn(headers: OutgoingLetter['headers']): Turn | undefined {
  const [, key, number] = /^(.+)\/(\d+)$/.exec(headers[turnHeader] ?? '') ?? []
  return key === undefined ? undefined : { key, number: Number(number) }
}

/** @param id that of the letter in the queue of the group `label`. */
export async function mark(
  node: HoldfastNode,
  label: string,
  id: string,
  marker: keyof typeof markers,
): Promise<void> {
  const change = { value: markers[marker], expiresInMs: markerRetainMs }
  await updateRecord(node, markerSpace, `${label}/${id}`, () => change)
}

export async function readMarker(
  node: HoldfastNode,
  label: string,
  id: string,
): Promise<keyof typeof markers | undefined> {
  const record = await (await node.port('records')).get(markerSpace, `${label}/${id}`)
  return record && (record.value === markers.redriven ? 'redriven' : 'pending')
}

export class LetterSender {
  readonly #options: LetterSenderOptions

  constructor(options: LetterSenderOptions) {
    this.#options = options
  }

  async hasKeys(): Promise<boolean> {
    return (await this.#options.node.port('queues')).capabilities.orderByKey !== 'refused'
  }

  /** @param origin identifies the message. A repeat within ten minutes is stored once. */
  async send(letter: OutgoingLetter, origin: string): Promise<void> {
    const { node, label, queue } = this.#options
    const { key, body, isPending } = letter
    const hasKeys = await this.hasKeys()
    const id = await this.#claimId(letter.id, origin)
    const headers = { ...letter.headers, ...(id !== letter.id && { [idHeader]: letter.id }) }
    const version = !hasKeys && turnHeader in headers ? chainedVersion : 1
    if (isPending) await mark(node, label, id, 'pending')
    await queue.send(new Body(body, String(version)), {
      id,
      headers,
      ...(hasKeys && key !== undefined && { key }),
    })
  }

  /** Sends the letter behind the others of the held key `key`. Safe to repeat for the key's last entry. */
  async sendInTurn(letter: OutgoingLetter, key: string, entry: StoredEntry): Promise<void> {
    const hasKeys = await this.hasKeys()
    const withTurn = (turn: Turn): OutgoingLetter => ({
      ...letter,
      headers: { ...letter.headers, [turnHeader]: formatTurn(turn) },
    })
    const { turn, isNext } = await this.#options.keys.takeTurn(key, entry, async (waiting) => {
      if (!hasKeys) await this.#storeFollower(withTurn(waiting), waiting)
    })
    if (hasKeys || isNext) await this.send(withTurn(turn), formatTurn(turn))
  }

  /** Whether this is a redelivery of a letter that was handled or discarded. */
  async isFinished({ key, number }: Turn): Promise<boolean> {
    const done = (await this.#options.keys.read(key))?.done ?? 0
    // A queue with keys redelivers only the letter that was finished last. There, a lower number is a redriven dead letter that
    // did not hold its key, and has yet to be handled.
    return (await this.hasKeys()) ? number === done : number <= done
  }

  /** Lets the next message of the key go. Safe to repeat. */
  async finish(turn: Turn, retainMs: number): Promise<void> {
    const state = await this.#options.keys.finish(turn, retainMs)
    if (await this.hasKeys()) return
    const next = { key: turn.key, number: turn.number + 1 }
    const isNextWaiting = state?.done === turn.number && state.last > turn.number
    if (isNextWaiting) await this.#sendFollower(next)
    await this.#deleteFollower(turn)
  }

  /** The queue drops a repeated id. So the first message keeps its id, and another with that id gets a suffix. */
  async #claimId(id: string, origin: string): Promise<string> {
    const { node, label } = this.#options
    const claim = { value: JSON.stringify(origin), expiresInMs: idRetainMs }
    const isOwn = await updateRecord(node, idSpace, `${label}/${id}`, (value = claim.value) =>
      value === claim.value ? claim : undefined,
    )
    if (isOwn) return id
    const suffix = node.runtime.cryptography.hmac(digestKey, origin).slice(0, 24)
    return id.length <= 175 ? `${id}~${suffix}` : suffix
  }

  #followerKey(turn: Turn): string {
    return `${this.#options.label}/${formatTurn(turn)}`
  }

  async #storeFollower(letter: OutgoingLetter, turn: Turn): Promise<void> {
    const { node, originals } = this.#options
    const whole = { body: JSON.stringify(letter) }
    const value = await originals.store(turn.key, String(turn.number), whole)
    await updateRecord(node, followerSpace, this.#followerKey(turn), () => ({ value }))
  }

  async #sendFollower(turn: Turn): Promise<void> {
    const { node, originals } = this.#options
    const record = await (await node.port('records')).get(followerSpace, this.#followerKey(turn))
    if (record === undefined) return // it never had to wait, and the partition's owner sends it
    const { body } = await originals.load(turn.key, record.value)
    await this.send(JSON.parse(body as string) as OutgoingLetter, formatTurn(turn))
  }

  async #deleteFollower(turn: Turn): Promise<void> {
    const { node, originals } = this.#options
    await updateRecord(node, followerSpace, this.#followerKey(turn), async (value) => {
      if (value === undefined) return undefined
      await originals.expire(turn.key, value)
      return { expiresInMs: 0 }
    })
  }
}
