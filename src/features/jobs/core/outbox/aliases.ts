/**
 * Aliases of debounced jobs. Through the outbox, `beginIn` returns an id before anybody knows whether the job will replace the
 * input of a delayed one. The relay records which job took the input, and lookups follow that record after a miss.
 */

import { errorFields } from '../../../../core/errors/describe-error.ts'
import { isHoldfastError } from '../../../../core/errors/errors.ts'
import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore, StoredRecord } from '../../../../core/ports/record-store.ts'
import type { JobClient } from '../internal-types.ts'
import { isInvalidId } from '../options.ts'
import { findOutboxDatabase } from './leftovers.ts'

/** Stored format. */
interface Alias {
  readonly name: string
  /** The id of the job. Absent while the relay is adding it. */
  readonly to?: string | undefined
}

/** Stored format. */
const space = 'job-aliases'
/** Replaces the first digits of a random id, so that a process without the outbox's database knows to look for an alias. */
const idPrefix = 'deb0ced'
const dayMs = 86_400_000
const purgeEveryMs = 60_000
const purgePage = { limit: 100, holdMs: dayMs } as const

export const newAliasId = ({ runtime }: HoldfastNode): string =>
  `${idPrefix}${runtime.random.id('job').slice(idPrefix.length)}`

export const isAliasId = (id: string): boolean => id.startsWith(idPrefix)

/** `false` if the records would be in the default file of this machine, while the jobs are elsewhere. */
export const canStoreAliases = (node: HoldfastNode): boolean =>
  node.hasEngine('records') || !node.hasEngine('jobs')

const aliasKey = (name: string, id: string): string => `${name.length}:${name}:${id}`
const parseAlias = ({ value }: StoredRecord): Alias => JSON.parse(value)

/**
 * Looks up an id that the store does not have.
 * @returns the id of the job that received its input.
 */
export async function resolveAlias(client: JobClient, id: string): Promise<string | undefined> {
  const { node, name } = client.options
  if (isInvalidId(id) || !canStoreAliases(node)) return undefined
  if (!isAliasId(id)) {
    const store = await client.open()
    if (!store.wasMoved && (await findOutboxDatabase(node, store)) === undefined) return undefined
  }
  const stored = await (await node.port('records')).get(space, aliasKey(name, id))
  const to = stored && parseAlias(stored).to
  // A caller's own id may have been given to another job since.
  return to === undefined || to === id || (await client.getStored(id)) !== undefined
    ? undefined
    : to
}

/**
 * Wraps a method so that it is called again with the alias's target if it finds no job: it returns nothing or `false`, or
 * throws `not-running`.
 */
export function withAliasFallback<Rest extends unknown[], Result>(
  client: JobClient,
  method: (id: string, ...rest: Rest) => Promise<Result>,
  isMiss: (result: Result) => boolean = (result) => !result,
): (id: string, ...rest: Rest) => Promise<Result> {
  return async (id, ...rest) => {
    let result: Result
    try {
      result = await method(id, ...rest)
    } catch (error) {
      const isAbsent = isHoldfastError(error) && error.code === 'not-running'
      const to = isAbsent ? await resolveAlias(client, id) : undefined
      if (to === undefined) throw error
      return method(to, ...rest)
    }
    const to = isMiss(result) ? await resolveAlias(client, id) : undefined
    return to === undefined ? result : method(to, ...rest)
  }
}

export interface AliasWriter {
  /** Reserves the id of one delivery. @returns what an earlier try of that delivery has stored, if there was one. */
  reserve(
    name: string,
    id: string,
  ): Promise<{ readonly version?: bigint; readonly earlier?: Alias }>
  /** @param version of the record, if it is known. */
  set(name: string, id: string, to: string, version?: bigint): Promise<void>
}

/** An alias lasts as long as its job: after a day, and then daily, a relay deletes it if the job is gone. */
export function createAliasWriter(node: HoldfastNode): AliasWriter {
  const { clock, tasks } = node.runtime
  let purgedAtMs = Number.NEGATIVE_INFINITY

  async function put(id: string, alias: Alias, expected: bigint | 'absent') {
    const records = await node.port('records')
    const lifetime = records.capabilities.due ? { dueInMs: dayMs } : { expiresInMs: 90 * dayMs }
    const value = JSON.stringify(alias)
    return records.put({ space, key: aliasKey(alias.name, id), expected, value, ...lifetime })
  }
  const get = async (name: string, id: string) =>
    (await node.port('records')).get(space, aliasKey(name, id))

  return {
    async reserve(name, id) {
      const version = await put(id, { name }, 'absent')
      if (version !== undefined) return { version }
      const stored = await get(name, id)
      return stored === undefined ? {} : { version: stored.version, earlier: parseAlias(stored) }
    },
    async set(name, id, to, version) {
      for (let expected = version; ; expected = (await get(name, id))?.version) {
        if ((await put(id, { name, to }, expected ?? 'absent')) !== undefined) break
      }
      if (clock.monotonicMs() - purgedAtMs < purgeEveryMs) return
      purgedAtMs = clock.monotonicMs()
      tasks.spawn('job-aliases', () => purge(node))
    },
  }
}

async function purge(node: HoldfastNode): Promise<void> {
  try {
    const [records, jobs] = await Promise.all([node.port('records'), node.port('jobs')])
    if (!records.capabilities.due) return
    while ((await purgeOnePage(records, jobs)) === purgePage.limit);
  } catch (error) {
    if (!node.signal.aborted) node.observer.event('jobAliasesNotPurged', errorFields(error))
  }
}

/** @returns how many were due. */
async function purgeOnePage(records: RecordStore, jobs: JobStore): Promise<number> {
  const due = (await records.take(space, purgePage)).records
  for (const record of due) {
    const { name, to } = parseAlias(record)
    if (to !== undefined && (await jobs.get(name, [to])).length > 0) continue
    await records.put({ space, key: record.key, expected: record.version, expiresInMs: 0 })
  }
  return due.length
}
