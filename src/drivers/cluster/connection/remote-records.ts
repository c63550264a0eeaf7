/** A remote `RecordStore`, which validates each call and forwards it. */
import type {
  DueRecord,
  RecordCapabilities,
  RecordStore,
  StoredRecord,
  Taken,
} from '../../../core/ports/record-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { requireName } from '../../shared/names.ts'
import {
  requireAddition,
  requirePage,
  requireRecordName,
  requireTake,
  requireWrite,
} from '../../shared/record-arguments.ts'
import type { DueRow } from '../state-machine/record-table.ts'
import { subscribeToWakes } from './change-notifications.ts'
import type { Link } from './client-connection.ts'
import type { LinkService } from './server-connection.ts'

/** A member ends a response once its values have this many characters. */
const responseLengthMax = 1_000_000

/** What the server does. */
export type ServedRecords = Omit<RecordStore, 'capabilities'>

export function recordService(records: ServedRecords): LinkService {
  return {
    calls: {
      'records.get': records.get,
      'records.put': records.put,
      'records.add': records.add,
      'records.take': records.take,
      'records.list': records.list,
      ...(records.listDue && { 'records.listDue': records.listDue }),
    },
    sources: {
      'records.watch': ({ news }, space: string) => records.watch(space, () => news(0)),
    },
  }
}

export function remoteRecords(
  runtime: Runtime,
  link: Link,
  capabilities: RecordCapabilities,
): RecordStore {
  return {
    capabilities,
    async get(space, key) {
      requireRecordName(space, key)
      return link.call<StoredRecord | undefined>('records.get', space, key)
    },
    async put(write) {
      requireWrite(write, capabilities)
      return link.call<bigint | undefined>('records.put', write)
    },
    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      return link.call<bigint | undefined>('records.add', space, key, addition)
    },
    async take(space, options) {
      requireTake(space, options, capabilities)
      return link.call<Taken>('records.take', space, options)
    },
    async list(space, page) {
      requirePage(space, page)
      const records: StoredRecord[] = []
      for (;;) {
        const after = records.at(-1)?.key ?? page.after
        const rest = { after, limit: page.limit - records.length, lengthMax: responseLengthMax }
        const found = await link.call<readonly StoredRecord[]>('records.list', space, rest)
        records.push(...found)
        const length = found.reduce((sum, { value }) => sum + value.length, 0)
        if (length < responseLengthMax || records.length === page.limit) return records
      }
    },
    async listDue(space, { prefix, limit }) {
      requirePage(space, { after: prefix, limit })
      const rows = await link.call<readonly DueRow[]>('records.listDue', space, { prefix, limit })
      const records: DueRecord[] = []
      for (const { key, value, version, dueInMs } of rows) {
        const record =
          value === undefined
            ? await link.call<StoredRecord | undefined>('records.get', space, key)
            : { key, value, version }
        if (record !== undefined) records.push({ ...record, dueInMs })
      }
      return records
    },
    watch(space, wake) {
      requireName('space', space, 100)
      return subscribeToWakes(runtime, link, 'records.watch', [space], wake)
    },
  }
}
