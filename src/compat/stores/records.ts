/**
 * The `RecordStore` of 0.1 on a current one. The current port neither shows due times nor writes several records
 * atomically; `RecordAccess` has these two parts.
 */
import { CapabilityMissingError, InvalidArgumentError } from '../../errors.ts'
import { requireInteger, requireText } from '../../ports/arguments.ts'
import type * as current from '../../ports/record-store.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { rethrow } from '../errors.ts'
import type { RecordStore, RecordWrite, StoredRecord } from '../restored/ports/record-store.ts'
import type { AnyRecordStore } from './current-stores.ts'
import { origins } from './origins.ts'
import { type RecordAccess, sqliteRecordAccess } from './sqlite-access.ts'

/** The current port cannot clear an expiry, so "kept" is written as the longest one. */
const centuryMs = 36_500 * 86_400_000
/** 0.1 kept counters apart from records. */
const counterSpace = 'counters-0.1'

export function recordStoreOf(runtime: Runtime, store: AnyRecordStore): RecordStore {
  if ('putAll' in store) return store
  const access = sqliteRecordAccess(store) ?? portableAccess(runtime, store)

  async function putAll(writes: readonly RecordWrite[]): Promise<readonly bigint[] | undefined> {
    requireInteger('number of writes', writes.length, 1, 100)
    if (new Set(writes.map(({ space, key }) => `${space}\0${key}`)).size < writes.length) {
      throw new InvalidArgumentError('two writes name the same record; expected different records')
    }
    if (!writes.some(({ expected }) => expected === 'any')) {
      return access.putAll(writes.map((write) => converted(write, write.expected as bigint)))
    }
    // `any` becomes a compare-and-set, repeated until it wins or another expectation fails.
    for (;;) {
      const found = await Promise.all(writes.map(({ space, key }) => store.get(space, key)))
      const exact = writes.map((write, index) => converted(write, found[index]?.version))
      const holds = ({ expected }: RecordWrite, index: number): boolean =>
        expected === 'any' || expected === exact[index]?.expected
      if (!writes.every(holds)) return undefined
      const versions = await access.putAll(exact)
      if (versions !== undefined) return versions
    }
  }

  const { sharesUserTransaction, notes } = store.capabilities
  const adapter: RecordStore = {
    capabilities: { sharesUserTransaction, durability: notes },
    get: (space, key) => access.get(space, key).catch(rethrow),
    list: (space, page) => access.list(space, page).catch(rethrow),
    due: (space, limit) => access.due(space, limit).catch(rethrow),
    put: (write) => putAll([write]).then((versions) => versions?.[0], rethrow),
    putAll: (writes) => putAll(writes).catch(rethrow),
    async delete(space, key, expected) {
      const write = { space, key, expected, expiresInMs: 0, wakes: true }
      return (await store.put(write).catch(rethrow)) !== undefined
    },
    increment: (space, key, by) => increment(store, space, key, by).catch(rethrow),
    watch: (space, wake) => store.watch(space, wake),
  }
  origins.records.set(adapter, store)
  return adapter
}

/** In 0.1 a write replaced the due time and the expiry too; now they stay unless they are named. */
function converted(
  write: RecordWrite,
  expected: bigint | 'absent' = 'absent',
): current.RecordWrite {
  const { dueInMs = 'never', expiresInMs = expected === 'absent' ? undefined : centuryMs } = write
  const expiry = expiresInMs === undefined ? {} : { expiresInMs }
  return { ...write, expected, dueInMs, ...expiry, wakes: true }
}

async function increment(
  store: current.RecordStore,
  space: string,
  name: string,
  by: bigint,
): Promise<bigint> {
  requireText('space', space, 100)
  requireText('key', name, 512)
  const key = `${space.length}:${space}/${name}`
  const sum = Number.isSafeInteger(Number(by))
    ? await store.add(counterSpace, key, { by: Number(by) })
    : undefined
  if (sum !== undefined) return sum
  for (;;) {
    const found = await store.get(counterSpace, key)
    const next = BigInt(found?.value ?? 0) + by
    if (BigInt.asIntN(64, next) !== next || BigInt.asIntN(64, by) !== by) {
      throw new InvalidArgumentError(`adding ${by} to "${name}" leaves the range of 64 bits`)
    }
    const expected = found?.version ?? 'absent'
    const version = await store.put({ space: counterSpace, key, value: String(next), expected })
    if (version !== undefined) return next
  }
}

const dueMark = '{"holdfast-due":'

/** For engines other than SQLite: the due time is stored with the value, by the writer's wall clock. */
function portableAccess({ clock }: Runtime, store: current.RecordStore): RecordAccess {
  function opened(record: current.StoredRecord): StoredRecord {
    if (!record.value.startsWith(dueMark)) return record
    const { 'holdfast-due': dueMs, value } = JSON.parse(record.value)
    return { ...record, value, dueInMs: dueMs - Math.floor(clock.wallMs()) }
  }
  const list: RecordAccess['list'] = async (space, page) =>
    (await store.list(space, page)).map(opened)
  return {
    get: (space, key) => store.get(space, key).then((record) => record && opened(record)),
    list,
    async due(space, limit) {
      requireInteger('limit', limit, 1, 1_000)
      const due: StoredRecord[] = []
      for (let after = {}; ; ) {
        const page = await list(space, { ...after, limit: 1_000 })
        due.push(...page.filter(({ dueInMs = 1 }) => dueInMs <= 0))
        if (page.length < 1_000) break
        after = { after: page.at(-1)?.key }
      }
      return due.sort((one, other) => (one.dueInMs ?? 0) - (other.dueInMs ?? 0)).slice(0, limit)
    },
    async putAll([write, ...others]) {
      if (write === undefined || others.length > 0) {
        throw new CapabilityMissingError(
          'putAll() with several records needs the SQLite driver; on this engine, keep what must change together in one record',
        )
      }
      const { dueInMs, ...rest } = write
      if (typeof dueInMs === 'number') {
        requireInteger('dueInMs', dueInMs, 0, centuryMs)
        const dueMs = Math.floor(clock.wallMs()) + dueInMs
        rest.value = `${dueMark}${dueMs},"value":${JSON.stringify(write.value)}}`
      }
      const version = await store.put(rest)
      return version === undefined ? undefined : [version]
    },
  }
}
