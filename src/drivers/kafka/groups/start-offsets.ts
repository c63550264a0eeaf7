/**
 * Where assigned partitions start: at the checkpoint that is handed over, else at the committed offset, else where the group
 * begins. The start is committed at once, so that it holds for later members and Kafka's tools show a lag.
 */
import type { DriverContext } from '../../../core/ports/driver.ts'
import type { JoinOptions, LogStore } from '../../../core/ports/log-store.ts'
import type { EntryMark } from '../../shared/logs/entry-marks.ts'
import { findNewestOffsets, type OffsetLog } from '../../shared/logs/offset-log.ts'
import { partitionNumbers } from '../../shared/logs/record-groups.ts'
import type { GroupCoordinator } from './coordinator.ts'
import type { GroupAddress, GroupClient, GroupOffsets } from './group-client.ts'
import type { Handover } from './handover.ts'

/** The dependencies and settings of one group member. */
export interface MemberContext {
  readonly context: DriverContext
  readonly client: GroupClient
  readonly coordinator: GroupCoordinator
  readonly handover: Handover
  readonly broker: OffsetLog
  /** Entries come through its `read`, as for every other reader. */
  readonly store: LogStore
  readonly address: GroupAddress
  readonly log: string
  readonly group: string
  /** The group may be that of another service. If it then has no offsets, its name or id is probably wrong. */
  readonly expectsOffsets: boolean
  readonly join: JoinOptions
  /** By partition, the last entry that this member has read. It outlasts a rebalance, which a broker's crash causes. */
  readonly marks: Map<number, EntryMark | undefined>
  readonly work: Parameters<LogStore['join']>[3]
}

export interface StartOffsets {
  /** Call it before each join. */
  prepare(): Promise<void>
  /**
   * Leaves out partitions that record-based members may still have.
   * @param commit throws unless the offsets are stored.
   */
  find(
    partitions: readonly number[],
    commit: (offsets: GroupOffsets) => Promise<void>,
  ): Promise<GroupOffsets>
}

export function startOffsets(plan: MemberContext): StartOffsets {
  const { broker, store, coordinator, handover, log, group, address } = plan
  const { begin = 'oldest' } = plan.join
  let declaredCount = 0
  /**
   * The end offsets, for a new group that starts at the newest record. Each member of the first generation may commit its own.
   * All were read before that generation, so none skips a record appended after a member joined.
   */
  let ends: GroupOffsets | undefined
  /** Whether `find` must check if the group is new. It need not once it has committed a start. */
  let mayBeNew = begin === 'newest' || plan.expectsOffsets

  async function firstOffsets(numbers: readonly number[]) {
    const bounds = numbers.length === 0 ? [] : await broker.bounds(log, numbers)
    return new Map(numbers.map((number, index) => [number, bounds[index]?.first ?? 0]))
  }

  /** Even with `newest`, a partition that was added later is read from its start. */
  async function initialOffsets(numbers: readonly number[]): Promise<GroupOffsets> {
    if (!(begin instanceof Date)) return firstOffsets(numbers)
    const timeMs = Math.max(0, begin.getTime())
    const at = async (number: number) =>
      [number, await broker.offsetAt(log, number, timeMs)] as const
    return new Map(await Promise.all(numbers.map(at)))
  }

  return {
    async prepare() {
      declaredCount ||= (await store.declare(log, {})).partitions
      if (!mayBeNew || begin !== 'newest' || ends !== undefined) return
      const { clock } = plan.context.runtime
      const offsets = await findNewestOffsets(broker, log, declaredCount, clock, plan.join)
      ends = new Map(offsets.entries())
    },
    async find(partitions, commit) {
      const identity = await broker.identity(log)
      const claim = await handover.claim(partitions, identity)
      // The group is new only if no partition at all has an offset.
      const all = [...new Set([...partitionNumbers(identity.partitions), ...partitions])]
      const committed = await coordinator.committed(mayBeNew ? all : partitions)
      const isNew = mayBeNew && committed.size === 0 && !claim.hasBegun
      // The offsets to commit. Later steps override earlier ones: the ends for a new group, then the checkpoints that
      // are handed over, then the group's beginning for partitions that have neither these nor a committed offset.
      const fresh = new Map(isNew ? ends : [])
      // Where both have an offset, the earlier one skips nothing.
      for (const [number, offset] of claim.offsets)
        fresh.set(number, Math.min(offset, committed.get(number) ?? offset))
      const unknown = claim.free.filter(
        (number) =>
          claim.unstarted.includes(number) || !(fresh.has(number) || committed.has(number)),
      )
      for (const [number, offset] of await initialOffsets(unknown)) fresh.set(number, offset)
      if (fresh.size > 0) await commit(fresh)
      const beginsAnew = isNew && fresh.size > 0 && claim.offsets.size === 0
      if (beginsAnew && plan.expectsOffsets) {
        const start = begin instanceof Date ? begin.toISOString() : `the ${begin} message`
        const fields = { group: `${log}.${group}`, ...address, start }
        plan.context.observer.event('groupHasNoOffsets', fields)
      }
      mayBeNew = false
      await claim.copied()
      if (claim.offsets.size > 0) {
        const fields = { groupId: address.groupId, partitions: claim.offsets.size }
        plan.context.observer.event('groupHandedOver', { group: `${log}.${group}`, ...fields })
      }
      return new Map(
        claim.free.map((number) => [number, fresh.get(number) ?? committed.get(number) ?? 0]),
      )
    },
  }
}
