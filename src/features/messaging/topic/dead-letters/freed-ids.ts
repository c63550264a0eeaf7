/**
 * The messages that a group has discarded, and that may be sent again. The log still holds such a message, so the new one looks
 * like a repeat. A record lets one repeat through, and then names its place, so that it also passes after a takeover.
 */
import type { LogEntry, StoredEntry } from '../../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { identityOf, windowMs } from '../handled-ids.ts'
import { updateRecord } from '../update-record.ts'

interface Freed {
  /** A later entry cannot repeat the discarded one. */
  readonly untilMs: number
  /** The partition and position of the entry that has passed. */
  readonly usedBy?: string
}

const space = 'topic-freed-ids'
/** The group may read the new message much later. */
const expiresInMs = 30 * 86_400_000
/** Between this process and the log. */
const clockSkewMs = 3_600_000
const digestKey = new Uint8Array(32)

export class FreedIds {
  readonly #node: HoldfastNode
  readonly #label: string

  constructor(node: HoldfastNode, label: string) {
    this.#node = node
    this.#label = label
  }

  async add(message: LogEntry): Promise<void> {
    const freed: Freed = { untilMs: this.#node.runtime.clock.wallMs() + windowMs + clockSkewMs }
    const change = { value: JSON.stringify(freed), expiresInMs }
    await updateRecord(this.#node, space, this.#keyOf(message), () => change)
  }

  /** Whether this repeat takes the place of a discarded message. Safe to repeat. */
  admit(entry: StoredEntry, partition: number): Promise<boolean> {
    const place = `${partition}/${entry.position}`
    return updateRecord(this.#node, space, this.#keyOf(entry), (value) => {
      if (value === undefined) return undefined
      const { untilMs, usedBy = place } = JSON.parse(value) as Freed
      if (usedBy !== place || entry.appendedAtMs > untilMs) return undefined
      return { value: JSON.stringify({ untilMs, usedBy }), expiresInMs }
    })
  }

  #keyOf(message: LogEntry): string {
    const digest = this.#node.runtime.cryptography.hmac(digestKey, identityOf(message))
    return `${this.#label}/${digest.slice(0, 32)}`
  }
}
