/**
 * The port `records`.
 */
import type { EntryStore } from './data/entry-store.ts'

/**
 * A key-value store of small versioned documents, with compare-and-set and due times. It holds durable state such as commit
 * decisions, sagas, idempotency keys, counters, configuration and shard maps.
 *
 * Guaranteed:
 * - Reads and writes of one record are linearizable, and a completed write is as durable as `capabilities` says.
 * - The versions of a record only grow, also across deletion, and those of a new store start above those of its predecessor.
 * - No two callers of `take` get the same version.
 *
 * Not guaranteed: anything across two records.
 *
 * Errors are as in `LeaseStore`. After `OutcomeUnknownError`, read the record: its version shows whether the write took
 * effect. An `add` with an `id` can simply be retried. If the response to a `take` is lost, its records are due again after
 * `holdMs`. Where `capabilities.due` is `false`, `take` and `dueInMs` throw `CapabilityMissingError`.
 */
export interface RecordStore {
  readonly capabilities: RecordCapabilities
  /** Without it, `store` is composed from the methods below. A wrapper that changes values or names must wrap or omit it. */
  readonly entries?: EntryStore

  /** Reads a record, or returns `undefined` if it does not exist. */
  get(space: string, key: string): Promise<StoredRecord | undefined>

  /**
   * Writes one record if its version is as expected.
   * @returns the new version, also of a deletion, or `undefined` on conflict: read again and decide again.
   */
  put(write: RecordWrite): Promise<bigint | undefined>

  /**
   * Atomically adds to a number on the engine, so that concurrent callers need no retries. The value is a decimal integer of
   * magnitude below 2^63, and a missing record counts as 0. The record gets a new version, and keeps its due time and expiry.
   * One process's additions to a record apply in the order of the calls, even if they are not awaited.
   * @returns the new number, or `undefined` if it would leave the range. Then nothing changes, and the `id` is not remembered.
   * @throws {InvalidArgumentError} the value is not a number.
   */
  add(space: string, key: string, addition: Addition): Promise<bigint | undefined>

  /**
   * Takes due records, roughly earliest first: in one step each gets a new version and
   * becomes due again `holdMs` from now. Its previous taker is refused at the next write. Several
   * callers get different records and do not wait for each other.
   */
  take(space: string, options: TakeOptions): Promise<Taken>

  /** Records of a space in order of key by UTF-8 bytes, after `after`; at most `limit` (1 to 1_000). */
  list(
    space: string,
    page: { readonly after?: string; readonly limit: number },
  ): Promise<readonly StoredRecord[]>

  /**
   * Records that have a due time and whose key starts with `prefix`, earliest first; at most `limit` (1 to 1_000). It changes
   * nothing, and reads no record without a due time. One whose due time changes during the call may be missing.
   * @throws {CapabilityMissingError} the server is too old for it.
   */
  listDue?(space: string, page: DuePage): Promise<readonly DueRecord[]>

  /**
   * Calls `wake` after a write with `wakes`. The notification can be lost, late or spurious.
   * @returns a function that stops the watch.
   */
  watch(space: string, wake: () => void): () => void
}

export interface RecordWrite {
  /** The collection, which belongs to one feature. 1 to 100 characters. */
  readonly space: string
  /** 1 to 512 characters. */
  readonly key: string
  /** The version last read, or `absent` to create. */
  readonly expected: bigint | 'absent'
  /**
   * JSON text of at most `capabilities.valueMaxBytes` in UTF-8, without U+0000 (JSON writes it as `\u0000`).
   * A driver must not parse it: under `secrets` it gets ciphertext.
   * Absent: stays as it is; a new record needs one.
   */
  readonly value?: string
  /**
   * In how many milliseconds the record becomes due, by the store's clock: 0 to 100 years. `never`: not at
   * all. Absent: stays as it is; a new record is never due. With no `value`, this is a small write that serves as a
   * heartbeat.
   */
  readonly dueInMs?: number | 'never'
  /**
   * Deleted this long from now, by the store: up to 100 years; 0 deletes at once. Absent: stays as it is; a new
   * record is kept.
   */
  readonly expiresInMs?: number
  /** Notifies other processes at once. Without it, they find the change at their next poll. */
  readonly wakes?: boolean
  /**
   * Asks a full store to create the record if it can. Use it only for the few small records that workers need to make
   * progress.
   */
  readonly evenIfFull?: boolean
}

export interface Addition {
  /** A safe integer; below 0 it subtracts. */
  readonly by: number
  /** The new number must lie between these, both included. Safe integers. Absent: no bound. */
  readonly min?: number
  readonly max?: number
  /**
   * An idempotency key of 1 to 200 characters. A repeat within `retainMs` changes nothing and returns the first result, even
   * after the record was deleted. Ids are stored separately, so a busy record does not grow.
   */
  readonly id?: string
  /** 1 to 604_800_000 (7 days). Default 86_400_000 (one day). */
  readonly retainMs?: number
}

export interface TakeOptions {
  /** 1 to 100. */
  readonly limit: number
  /** `capabilities.dueStepMs` to 86_400_000. */
  readonly holdMs: number
}

export interface Taken {
  readonly records: readonly StoredRecord[]
  /**
   * In how many milliseconds the next record of the space becomes due, as far as is known now; absent:
   * none. Sleep that long or until `watch` wakes you, and at most a minute.
   */
  readonly nextInMs?: number
}

export interface StoredRecord {
  readonly key: string
  readonly value: string
  readonly version: bigint
}

export interface DuePage {
  /** The start of the keys, in ASCII. */
  readonly prefix: string
  /** The most records to return. */
  readonly limit: number
}

export interface DueRecord extends StoredRecord {
  /** By the store's clock. It is below 0 if the record is overdue. */
  readonly dueInMs: number
}

export interface RecordCapabilities {
  readonly valueMaxBytes: number
  /** Whether due times are supported. They are not on etcd and ZooKeeper, where features that need `take` fail at start. */
  readonly due: boolean
  /** The resolution of due times, or 0 if `due` is `false`. */
  readonly dueStepMs: number
  /** The interval at which the user wants idle schedules to poll, if it was raised so that the engine can suspend. */
  readonly idlePollMs?: number
  /** Whether a record can change in the same transaction as the user's rows. */
  readonly sharesUserTransaction: boolean
  /** Which events can lose an acknowledged write. */
  readonly forgets: 'never' | 'on-failover' | 'on-restart'
  readonly notes: string
}
