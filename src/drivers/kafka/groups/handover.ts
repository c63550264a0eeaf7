/**
 * The one-time handover of a group from records to Kafka. The owner of a partition in Kafka takes the partition's lease in
 * the records, without an expiry, so no record-based member of any release can have it again. It then fences the checkpoint,
 * commits it to Kafka, and marks the lease as copied. It handles no message before that, so each step is safe to repeat.
 */
import type { RecordStore } from '../../../core/ports/record-store.ts'
import {
  type Checkpoint,
  type GroupRecords,
  type GroupState,
  groupRecords,
} from '../../shared/logs/group-records.ts'
import { offsetOf } from '../../shared/logs/offsets.ts'
import {
  type LogIdentity,
  partitionNumbers,
  resumePosition,
} from '../../shared/logs/record-groups.ts'
import type { GroupOffsets } from './group-client.ts'

export interface RecordedProgress {
  /** The checkpoints that Kafka does not have yet. */
  readonly offsets: GroupOffsets
  /** Record-based members that are running. */
  readonly members: number
}

export interface Claim extends RecordedProgress {
  /** The partitions that no record-based member holds or can acquire. */
  readonly free: readonly number[]
  /** Free partitions that a record-based member held without a checkpoint. They start where the group begins. */
  readonly unstarted: readonly number[]
  /** The group has begun in the records and is being handed over, so it is not new. */
  readonly hasBegun: boolean
  /** Call it when Kafka has `offsets`. */
  copied(): Promise<void>
}

export interface Handover {
  claim(partitions: readonly number[], identity: LogIdentity): Promise<Claim>
  /** Reads the progress without claiming anything. */
  progress(identity: LogIdentity): Promise<RecordedProgress>
}

const isCopied = (state: GroupState, number: number): boolean =>
  state.leases.get(number)?.isCopied === true

function uncopiedOffsets(state: GroupState, identity: LogIdentity, numbers: readonly number[]) {
  const offsets = new Map<number, number>()
  for (const number of numbers) {
    const position = isCopied(state, number) ? undefined : resumePosition(state, identity, number)
    if (position !== undefined) offsets.set(number, offsetOf(position))
  }
  return offsets
}

/** Ends the epoch of the last holder, whose late commit then fails. */
async function fenceCheckpoint(store: GroupRecords, number: number): Promise<void> {
  for (;;) {
    const stored = await store.read<Checkpoint>(`checkpoint/${number}`)
    if (stored === undefined) return
    const { version: _, ...checkpoint } = stored
    const fenced = { ...checkpoint, epoch: stored.epoch + 1 }
    if (await store.write(`checkpoint/${number}`, stored, fenced)) return
  }
}

export function handover(
  records: () => Promise<RecordStore | undefined>,
  { log, group, groupId }: Readonly<Record<'log' | 'group' | 'groupId', string>>,
): Handover {
  const lease = { member: 'kafka', epoch: 0, movedTo: groupId }
  /** Rebalances after the handover need no records. */
  const done = new Set<number>()
  const noProgress = { offsets: new Map(), members: 0 }

  async function open(): Promise<GroupRecords | undefined> {
    const store = await records()
    return store && groupRecords(store, log, group)
  }

  /** @returns `false` if a record-based member has the partition. */
  async function claimPartition(
    store: GroupRecords,
    state: GroupState,
    number: number,
  ): Promise<boolean> {
    const stored = state.leases.get(number)
    if (stored?.isCopied) return true
    const isOurs =
      stored === undefined
        ? await store.write(`lease/${number}`, undefined, lease)
        : stored.movedTo !== undefined
    if (isOurs) await fenceCheckpoint(store, number)
    return isOurs
  }

  return {
    async claim(partitions, identity) {
      const isDone = done.size > 0 && partitions.every((number) => done.has(number))
      const store = isDone ? undefined : await open()
      if (store === undefined)
        return {
          ...noProgress,
          free: partitions,
          unstarted: [],
          hasBegun: false,
          async copied() {},
        }
      const before = await store.state()
      // While the old members run they keep all partitions, so a deploy can be rolled back until the last one stops.
      const hasStarted = [...before.leases.values()].some(({ movedTo }) => movedTo !== undefined)
      const wanted = hasStarted || before.members.size === 0 ? partitions : []
      const claimed = await Promise.all(wanted.map((one) => claimPartition(store, before, one)))
      const free = wanted.filter((_, index) => claimed[index])
      const state = free.every((number) => isCopied(before, number)) ? before : await store.state()
      async function markCopied(number: number): Promise<void> {
        const stored = state.leases.get(number)
        // A conflict means that the partition's previous owner has already set the flag.
        if (!stored?.isCopied)
          await store?.write(`lease/${number}`, stored, { ...lease, isCopied: true })
        done.add(number)
      }
      const all = partitionNumbers(identity.partitions)
      const offsets = uncopiedOffsets(state, identity, free)
      return {
        free,
        offsets,
        unstarted: free.filter(
          (number) =>
            state.checkpoints.has(number) && !isCopied(state, number) && !offsets.has(number),
        ),
        members: state.members.size,
        hasBegun: state.begin !== undefined && !all.every((number) => isCopied(state, number)),
        copied: async () => void (await Promise.all(free.map(markCopied))),
      }
    },
    async progress(identity) {
      const state = await (await open())?.state()
      if (state === undefined) return noProgress
      const offsets = uncopiedOffsets(state, identity, partitionNumbers(identity.partitions))
      return { offsets, members: state.members.size }
    },
  }
}
