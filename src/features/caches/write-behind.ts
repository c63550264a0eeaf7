/**
 * Write-behind with a journal. One record per key holds its latest value until that is saved. A later `set` changes the value
 * but not the due time, so one process at a time saves a key, and a key that is written constantly still gets saved.
 *
 * Every change of a record is a compare-and-set. A save has these steps:
 *
 * 1. `take` claims a due record, and holds it by moving its due time `holdMs` ahead.
 * 2. `crashes` is raised, which marks the record as being saved. If the process dies, the mark stays as the count of a crash.
 * 3. The user's `save` runs. Then the record is deleted, or gets a backoff if the save has failed.
 * 4. If that last write conflicts, the key was set meanwhile, and the new value is made due.
 *
 * A value with crashes is a suspect, and is saved apart from the others. After `crashesMax` it is parked for `parkedMs`.
 */

import { errorFields } from '../../core/errors/describe-error.ts'
import {
  CapabilityMissingError,
  LimitExceededError,
  outcomeOf,
  StoreBusyError,
} from '../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../core/errors/inner-outcome.ts'
import { retryAfterMsOf } from '../../core/errors/retry-after.ts'
import type { Part } from '../../core/ports/node.ts'
import type { RecordStore, RecordWrite, StoredRecord } from '../../core/ports/record-store.ts'
import { StalledCalls } from '../../core/primitives/calls/stalled-calls.ts'
import { backoffMs, exponentialMs } from '../../core/runtime/backoff.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../core/runtime/notifier.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { settledWithin, sleep } from '../../core/runtime/sleep.ts'
import type { StoredValue } from '../../core/values/versioned.ts'
import { type CacheContext, releaseMs, type Timestamp } from './context.ts'
import type { SaveOptions } from './options.ts'

export interface Journal extends Part {
  /** Returns the unsaved value of a key. */
  get(key: string): Promise<StoredValue | undefined>
  set(key: string, value: StoredValue): Promise<void>
  /** Waits for a save in flight, then discards the unsaved value, unless it was set after `upTo`. */
  discard(key: string, upTo?: Timestamp): Promise<void>
  /** Runs the save of a newer value in place of the unsaved one, which stays if that save fails. */
  supersede(key: string, save: () => Promise<void>): Promise<void>
  /** Whether the last poll found unsaved values. */
  hasValues(): boolean
}

export interface JournalOptions {
  /** `undefined` with write-through, where the journal only saves what other processes have left. */
  readonly saveEveryMs: number | undefined
  readonly timeoutMs: number
  save(key: string, value: StoredValue, options: SaveOptions): Promise<void>
  /** Applies committed invalidations, so that they overtake the saves that are due. */
  beforeSaves(): Promise<void>
}

interface JournalEntry extends StoredValue {
  readonly setAt?: Timestamp
  /** An earlier value of the key was being saved when this one was set. */
  readonly followsSave?: boolean
  readonly failures?: number
  /** The number of saves that started and recorded no result. It is written before each save, so that a crash is counted. */
  readonly crashes?: number
  readonly isParked?: boolean
}

/** The most saves in flight, apart from those that hang. */
const savesMax = 32
/** How long a value that is suspected of crashes lets the other saves finish first. */
const suspectWaitMs = 1_000
/** The poll interval of an idle process, and so how soon it notices that its engine is unavailable. */
const idleMs = 4_000
const crashesMax = 5
/** A value that crashes its process is never dropped. It gets one more attempt after this time, for a release with a fix. */
const parkedMs = 3_600_000
/** A process rejects new keys once it has been behind with its saves for this long. */
const behindMaxMs = 60_000
const attemptsMax = 30
const afterConflict = { baseMs: 2, capMs: 200 }
const afterFailure = { baseMs: 1_000, capMs: 300_000 }

/** This stays `true` after a crash during the save, until the record is claimed again. */
function isBeingSaved({ crashes = 0, isParked, followsSave }: JournalEntry): boolean {
  return followsSave === true || (crashes > 0 && isParked !== true)
}

/**
 * It avoids parsing the value, and relies on `saveOne` writing these two fields last. So does the test for `isParked`
 * in `set`.
 */
const isSuspect = ({ value }: StoredRecord): boolean =>
  /"crashes":\d+(,"isParked":true)?}$/.test(value.slice(-40))

const parseEntry = ({ value }: StoredRecord): JournalEntry => JSON.parse(value) as JournalEntry

export function createJournal(
  { node, name, timestamp }: CacheContext,
  options: JournalOptions,
): Journal {
  const { clock, timers, random } = node.runtime
  const { saveEveryMs = 0, timeoutMs, save } = options
  const isWriteBehind = options.saveEveryMs !== undefined
  const space = `cache/${name}`
  const holdMs = 2 * timeoutMs + 1_000
  const location = { runtime: node.runtime, name, space, holdMs }
  const waitForSaves = (waitMs: number): Promise<void> | undefined =>
    saving && (isWriteBehind || hasValues) ? settledWithin(timers, waitMs, saving) : undefined
  const lifecycle = createLifecycle(`the journal of the cache "${name}"`, {
    drain: waitForSaves,
    close: () => waitForSaves(releaseMs),
  })
  const signal = lifecycle.stopping
  const polls = trackOutage(node, {
    task: `write-behind of cache "${name}"`,
    fields: { cache: name },
    ...(isWriteBehind && { failedEvent: 'cacheSaveFailed' }),
    signal,
  })
  const wakes = notifier(timers)
  const running = new Set<Promise<void>>()
  const stalled = new StalledCalls(node.runtime, wakes.notify)
  /** The end of the chain in which suspects are saved one at a time. */
  let lastSuspect: Promise<unknown> = Promise.resolve()
  let hasValues = false
  /** The save loop, once it has started. */
  let saving: Promise<void> | undefined
  /** Since when every poll has found as many due records as it could take. */
  let behindSinceMs = Number.POSITIVE_INFINITY

  async function open(): Promise<RecordStore> {
    const records = await node.port('records')
    if (records.capabilities.due) return records
    throw new CapabilityMissingError(
      `saveEveryMs of the cache "${name}" needs records with due times`,
    )
  }
  const reportFailure = (error: unknown, key?: string): void =>
    node.observer.event('cacheSaveFailed', { cache: name, key, ...errorFields(error) })

  async function saveOne(records: RecordStore, record: StoredRecord, attempt = 1): Promise<void> {
    const { key, version } = record
    const { crashes = 0, isParked: _, followsSave: __, ...unsaved } = parseEntry(record)
    const mark = (more: Partial<JournalEntry>, dueInMs: number) =>
      polls.watch(
        records.put({
          space,
          key,
          expected: version,
          value: JSON.stringify({ ...unsaved, ...more }),
          dueInMs,
        }),
      )
    if (crashes >= crashesMax) {
      node.observer.event('cacheSaveParked', { cache: name, key, crashes, retryMs: parkedMs })
      await mark({ crashes: crashesMax - 1, isParked: true }, parkedMs)
      return
    }
    const marked = await mark({ crashes: crashes + 1 }, holdMs)
    if (marked === undefined) {
      // The key was set or discarded since it was claimed. A value that is suspected of crashes may have waited past its hold,
      // so another process may have it.
      const newer = crashes === 0 && attempt < attemptsMax && (await records.get(space, key))
      if (newer && !isBeingSaved(parseEntry(newer))) await saveOne(records, newer, attempt + 1)
      return
    }
    const endSave = stalled.begin(() => record.value.length)
    const next = await save(key, unsaved, { token: version, signal: lifecycle.signal }).then(
      () => ({ expiresInMs: 0 }),
      (error: unknown) => {
        reportFailure(error, key)
        const failures = (unsaved.failures ?? 0) + 1
        return {
          value: JSON.stringify({ ...unsaved, failures }),
          dueInMs: Math.max(exponentialMs(afterFailure, failures), retryAfterMsOf(error)),
        }
      },
    )
    endSave('expiresInMs' in next)
    const ended = await records.put({ space, key, expected: marked, ...next })
    if (ended === undefined) await releaseNewer(records, key)
  }

  /** Ends the hold on a value that was set during a save. If every attempt conflicts, it is due when the hold ends. */
  async function releaseNewer(records: RecordStore, key: string): Promise<void> {
    for (let conflicts = 0; conflicts < attemptsMax; conflicts += 1) {
      const newer = await records.get(space, key)
      if (newer === undefined) return
      const value = JSON.stringify({ ...parseEntry(newer), followsSave: undefined })
      const write = { space, key, value, expected: newer.version, dueInMs: saveEveryMs }
      if ((await records.put(write)) !== undefined) return
    }
  }

  /** Each save frees its own slot, so one that hangs delays no other key. */
  function startSaves(records: RecordStore, due: readonly StoredRecord[]): void {
    function track({ key }: StoredRecord, work: Promise<void>): Promise<void> {
      const ended = work
        .catch((error: unknown) => reportFailure(error, key))
        .finally(() => {
          running.delete(ended)
          wakes.notify()
        })
      running.add(ended)
      return ended
    }
    const others = due
      .filter((record) => !isSuspect(record))
      .map((record) => track(record, saveOne(records, record)))
    const suspects = due.filter(isSuspect)
    if (suspects.length === 0) return
    const othersEnded = settledWithin(timers, suspectWaitMs, Promise.all(others))
    // One at a time, so that further crashes count only against the value that causes them.
    for (const record of suspects) {
      const begin = () => (lifecycle.signal.aborted ? undefined : saveOne(records, record))
      lastSuspect = track(record, Promise.all([lastSuspect, othersEnded]).then(begin))
    }
  }

  const freeSlots = (): number => savesMax + stalled.count - running.size

  /** @returns how long to wait. */
  async function saveDue(records: RecordStore): Promise<number> {
    if (freeSlots() <= 0) return idleMs
    await polls.watch(options.beforeSaves())
    const limit = Math.max(1, freeSlots())
    const taken = await polls.watch(records.take(space, { limit, holdMs }))
    polls.recovered()
    hasValues = taken.records.length > 0 || taken.nextInMs !== undefined
    const isBehind = taken.records.length === limit
    behindSinceMs = isBehind
      ? Math.min(behindSinceMs, clock.monotonicMs())
      : Number.POSITIVE_INFINITY
    startSaves(records, taken.records)
    return taken.records.length > 0 ? 0 : Math.min(idleMs, taken.nextInMs ?? idleMs)
  }
  async function runSaveLoop(): Promise<void> {
    while (!signal.aborted) {
      wakes.clear()
      const waitMs = await open()
        .then(saveDue)
        .catch((error: unknown) => {
          // Write-through does not require usable records.
          if (!isWriteBehind && !hasValues && outcomeOf(error) === 'invalid') return parkedMs
          polls.failed(error)
          return afterFailure.baseMs
        })
      await wakes.wait({ timeoutMs: waitMs, signal, background: true })
    }
    await Promise.all(running)
  }

  async function set(key: string, stored: StoredValue): Promise<void> {
    const setAt = timestamp()
    const records = await open()
    for (let attempt = 1; attempt <= attemptsMax; attempt += 1) {
      const existing = await records.get(space, key)
      if (!existing && clock.monotonicMs() - behindSinceMs > behindMaxMs) {
        throw new LimitExceededError(
          `the saves of the cache "${name}" have not kept up for ${behindMaxMs} ms`,
        )
      }
      const isParked = existing?.value.endsWith('"isParked":true}')
      // An existing record keeps its due time, unless that is the long wait of a parked value.
      const condition = existing
        ? { expected: existing.version, ...(isParked && { dueInMs: saveEveryMs, wakes: true }) }
        : ({ expected: 'absent', dueInMs: saveEveryMs, wakes: true } as const)
      const followsSave = (existing && isBeingSaved(parseEntry(existing))) || undefined
      const value = JSON.stringify({ ...stored, setAt, followsSave })
      if ((await records.put({ space, key, value, ...condition })) !== undefined) return
      await sleep(timers, backoffMs(afterConflict, random, 'cache-journal', attempt))
    }
    throw conflictError(name)
  }

  return {
    ...lifecycle.running,
    signal,
    set,
    async discard(key, upTo) {
      await writeBetweenSaves({ records: await open(), key, ...location }, upTo, () => ({
        expiresInMs: 0,
      }))
    },
    supersede: (key, saveNewer) =>
      open().then((records) => supersede({ records, key, ...location }, saveNewer)),
    hasValues: () => hasValues,
    role: isWriteBehind ? 'worker' : 'tool',
    async get(key) {
      const record = await (await open()).get(space, key)
      if (record === undefined) return undefined
      const { version, value, types, codec } = parseEntry(record)
      return { version, value, ...(types && { types }), ...(codec && { codec }) }
    },
    async start() {
      const records = isWriteBehind ? await open() : undefined
      saving ??= runSaveLoop().finally(records?.watch(space, wakes.notify))
    },
  }
}

interface JournalKey {
  readonly runtime: Runtime
  readonly records: RecordStore
  readonly name: string
  readonly space: string
  readonly key: string
  readonly holdMs: number
}

const conflictError = (name: string): StoreBusyError =>
  new StoreBusyError(
    `a change of the cache "${name}" conflicted with other writers of the key ${attemptsMax} times; retry it`,
  )

/**
 * Waits for a save in flight, then changes the record, unless it is absent or was set after `upTo`.
 * @returns its former value with its new version.
 */
async function writeBetweenSaves(
  { runtime: { clock, timers, random }, records, name, space, key, holdMs }: JournalKey,
  upTo: Timestamp | undefined,
  change: (unsaved: JournalEntry) => Pick<RecordWrite, 'value' | 'dueInMs' | 'expiresInMs'>,
): Promise<StoredRecord | undefined> {
  const endMs = clock.monotonicMs() + holdMs
  for (let attempt = 1, conflicts = 0; conflicts < attemptsMax; attempt += 1) {
    const existing = await records.get(space, key)
    if (existing === undefined) return undefined
    const unsaved = parseEntry(existing)
    const [atMs, count] = unsaved.setAt ?? [0, 0]
    const isNewer = upTo !== undefined && (atMs - upTo[0] || count - upTo[1]) > 0
    if (isNewer) return undefined
    if (!isBeingSaved(unsaved) || clock.monotonicMs() >= endMs) {
      const version = await records.put({
        space,
        key,
        expected: existing.version,
        ...change(unsaved),
      })
      if (version !== undefined) return { ...existing, version }
      conflicts += 1
    }
    await sleep(timers, backoffMs(afterConflict, random, 'cache-journal', attempt))
  }
  throw conflictError(name)
}

/**
 * Holds the record as if it were being saved, runs the other save, and then deletes the record. If the key is set
 * meanwhile, the deletion conflicts, and that value is saved when the hold ends.
 */
async function supersede(location: JournalKey, save: () => Promise<void>): Promise<void> {
  const { records, space, key, holdMs } = location
  const held = await writeBetweenSaves(location, undefined, (unsaved) => ({
    value: JSON.stringify({ ...unsaved, followsSave: true }),
    dueInMs: holdMs,
  }))
  if (held === undefined) return save()
  const record = { space, key, expected: held.version }
  await save().catch(async (error: unknown) => {
    await records.put({ ...record, value: held.value }).catch(() => {}) // the hold ends by itself
    throw error
  })
  await records.put({ ...record, expiresInMs: 0 }).catch((error: unknown) => {
    throw withUnknownOutcome(error)
  })
}
