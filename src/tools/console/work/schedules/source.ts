/**
 * The source of schedules. Each set of `schedules()` is a name, and all of `schedule()` share one more. Records have no
 * index but their key, so lists are in the order of keys, and a filter reads a bounded number of records.
 */
import { InvalidArgumentError, StoreBusyError } from '../../../../core/errors/errors.ts'
import { requireOneOf } from '../../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore, StoredRecord } from '../../../../core/ports/record-store.ts'
import { parseSet, setsSpace } from '../../../../features/jobs/schedules/stored-schedule.ts'
import { applyEach, applyInBatches } from '../batches.ts'
import { applied, changed, gone, isAsShown, requested, skipped, type Verdict } from '../results.ts'
import { digestText } from '../search/search.ts'
import { findStore, readEach } from '../stores.ts'
import type {
  Selected,
  WorkAction,
  WorkEntry,
  WorkName,
  WorkPage,
  WorkQuery,
  WorkSource,
} from '../types.ts'
import { type ScheduleGroup, statuses } from './schedule-group.ts'
import { createSetGroup } from './sets.ts'
import { createStaticGroup } from './static-schedules.ts'
import { createStatusCounter } from './status-counter.ts'

const pageSize = 200
const pagesMax = 10
/** One request counts for about this long. */
const countingMs = 300
const setsMax = 1_000
const conflictsMax = 100

type OpenGroup = ScheduleGroup & { readonly records: RecordStore }

const redundancies: Partial<Record<WorkAction, string>> = {
  pause: 'it is paused already',
  resume: 'it is not paused',
  'run-now': 'a run was requested before, and has not begun',
}

/** The version of the record would not do, because every run changes it. The summary has the timing. */
const withRevision = <Entry extends WorkEntry>(entry: Entry): Entry => ({
  ...entry,
  revision: `${entry.status}@${digestText(entry.summary ?? '')}`,
})

export function createScheduleSource(node: HoldfastNode): WorkSource {
  const nowMs = (): number => Math.floor(node.runtime.clock.wallMs())
  const counter = createStatusCounter(node.runtime.clock)

  async function listGroups(): Promise<OpenGroup[]> {
    const records = await findStore(node, 'records')
    if (records === undefined) return []
    const sets = await records.list(setsSpace, { limit: setsMax })
    const all = sets.map(({ key, value }) => createSetGroup(node, key, parseSet(value)))
    return [createStaticGroup(), ...all].map((group) => ({ ...group, records }))
  }

  const findGroup = async (name: string) =>
    (await listGroups()).find((group) => group.name === name)

  async function names(): Promise<WorkName[]> {
    const untilMs = node.runtime.clock.monotonicMs() + countingMs
    const all = await readEach(await listGroups(), async (group) => {
      const { name, records, facts } = group
      return { name, ...(await counter.count(group, records, untilMs)), actions: [], facts }
    })
    // An empty set is listed, so that its first schedule can be created.
    return all.filter(
      ({ counts, facts }) =>
        facts.some(({ link }) => link) || Object.values(counts).some((count) => count > 0),
    )
  }

  async function readPage(group: OpenGroup, query: WorkQuery): Promise<WorkPage> {
    const { status, fromMs = 0, toMs = Number.POSITIVE_INFINITY, limit } = query
    const entries: WorkEntry[] = []
    let after = query.after
    for (let pages = 0; pages < pagesMax; pages += 1) {
      const page = { limit: pageSize, ...(after === undefined ? {} : { after }) }
      const rows = await group.records.list(group.space, page)
      for (const entry of await toEntries(group, rows)) {
        if (entries.length === limit) return { entries, next: after }
        const isInTime =
          entry.atMs === undefined
            ? query.fromMs === undefined && query.toMs === undefined
            : entry.atMs >= fromMs && entry.atMs <= toMs
        if (entry.status === status && isInTime) entries.push(entry)
        after = entry.id
      }
      if (rows.length < pageSize) return { entries }
    }
    return { entries, next: after }
  }

  /** Applies the action with a compare-and-set, and retries on a conflict. */
  async function change(
    group: OpenGroup,
    selected: Selected,
    action: WorkAction,
  ): Promise<Verdict> {
    const { records, space } = group
    const key = selected.id
    for (let attempt = 0; attempt < conflictsMax; attempt += 1) {
      const record = await records.get(space, key)
      if (record === undefined) return gone
      const [entry] = await toEntries(group, [record])
      if (entry && !isAsShown(selected, entry)) return changed(entry.status)
      const write = group.planChange(record, action, nowMs())
      if (write === undefined) return skipped(redundancies[action] as string)
      const verdict = action === 'run-now' ? requested(await group.explainWait(record)) : applied
      if (action === 'discard' && (await group.beforeDiscard?.(records, record)) === false) continue
      const version = await records.put({ space, key, expected: record.version, ...write })
      if (version === undefined) continue
      counter.invalidate(group.name)
      return verdict
    }
    throw new StoreBusyError(`the schedule "${key}" keeps being changed by other processes`)
  }

  const toEntries = async (group: OpenGroup, rows: readonly StoredRecord[]) =>
    (await group.toEntries(rows, nowMs())).map(withRevision)

  const readRecord = (group: OpenGroup, id: string): Promise<StoredRecord | undefined> =>
    group.records.get(group.space, id)

  return {
    statuses,
    names,
    async list(name, query) {
      const group = await findGroup(name)
      return group === undefined ? { entries: [] } : readPage(group, query)
    },
    async find(id) {
      const rows = await readEach(await listGroups(), async (group) => {
        const record = await readRecord(group, id)
        return record === undefined ? [] : toEntries(group, [record])
      })
      return rows.flat()
    },
    async show(name, id) {
      const group = await findGroup(name)
      const record = group && (await readRecord(group, id))
      return group && record && withRevision(await group.toDetail(record, nowMs()))
    },
    async act(name, action, target) {
      requireOneOf('action on a schedule', action, ['pause', 'resume', 'run-now', 'discard'])
      const group = await findGroup(name)
      if (group === undefined)
        throw new InvalidArgumentError(`the store has no schedules named "${name}"`)
      return applyInBatches(target, {
        list: (query) => readPage(group, query),
        apply: (batch) => applyEach(batch, (selected) => change(group, selected, action)),
      })
    },
  }
}
