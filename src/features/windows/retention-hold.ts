/**
 * Keeps the source topic from deleting events that an aggregation has not counted. Only consumer groups hold entries back, so the
 * active process joins one. It reads nothing through it, and commits the positions of the stored state.
 */
import type { LogStore, Membership, Partition, Position } from '../../core/ports/log-store.ts'
import { type Outage, trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { notifier, subscribers } from '../../core/runtime/notifier.ts'
import type { Definition, State } from './state.ts'

/** After a crash, the positions in the group stand still for this long, which only delays the retention. */
const ttlMs = 30_000

export class RetentionHold {
  readonly #definition: Definition
  readonly #outage: Outage
  readonly #advanced = subscribers()
  readonly #member: Membership | undefined
  /** By partition. */
  #positions: readonly Position[] = []

  constructor(definition: Definition, logs: LogStore, signal: AbortSignal) {
    const { node, name, source } = definition
    const task = `keeping the unread events of aggregation "${name}"`
    const outage = trackOutage(node, { task, fields: { aggregation: name }, signal })
    this.#definition = definition
    this.#outage = outage
    // A broker applies its retention regardless.
    if (logs.onBacklog === undefined) return
    const options = { ttlMs, keepUnread: true, outage }
    this.#member = logs.join(source.log.name, `aggregation/${name}`, options, this.#follow)
  }

  /** Call it when the state is stored, before any further event is read. */
  advance({ cursors }: State): void {
    this.#positions = cursors.map(({ after }) => after)
    this.#advanced.notify()
  }

  /** The group keeps its checkpoints, and so holds the events while no process runs. */
  async leave(): Promise<void> {
    await this.#member?.leave()
  }

  /** After a failure, the partition is assigned again. */
  readonly #follow = async (partition: Partition): Promise<void> => {
    const changed = notifier(this.#definition.node.runtime.timers)
    const unsubscribe = this.#advanced.add(changed.notify)
    let committed: Position = 'oldest'
    try {
      while (!partition.lost.aborted) {
        changed.clear()
        const position = this.#positions[partition.number] ?? committed
        if (position !== committed) {
          await this.#outage.track(partition.commit(position))
          committed = position
        } else if (partition.revoked.aborted) return
        else await changed.wait({ signal: partition.revoked })
      }
    } finally {
      unsubscribe()
    }
  }
}
