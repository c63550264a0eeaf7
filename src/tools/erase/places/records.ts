/**
 * The records of all features. A match is read again through the port and changed by its version, so a concurrent write is never
 * lost unseen.
 */
import type { RecordPort } from '../../../core/ports/record-ports.ts'
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import type { RecordItem } from '../../../core/ports/transfer/transfer.ts'
import { listNames, readItems, type Store } from '../../move/store.ts'
import type { Attempt, Erasure } from '../erasure.ts'
import type { Verdict } from '../matching/matcher.ts'
import { keptId, type Obstacle } from '../reasons.ts'
import { forEachName } from './for-each-name.ts'
import type { Change, RecordRule } from './record-rule.ts'
import { ruleOf, sortSpaces } from './record-rules.ts'

export async function eraseInRecords(
  erasure: Erasure,
  store: Store,
  port: RecordPort | 'records',
): Promise<void> {
  const spaces = sortSpaces(await listNames(store, 'records'))
  const open = (): Promise<RecordStore> => erasure.node.port(port)
  await forEachName(erasure, 'records', spaces, async (space) => {
    const rule = ruleOf(space)
    if (rule === undefined) return
    for await (const item of readItems<RecordItem>(store, 'records', space)) {
      const { key } = item
      const value = erasure.decrypt({ stored: item.value, place: ['record', space, key] })
      const verdict = erasure.search([key, value && rule.payloadOf(value)])
      if (verdict === 'absent') continue
      const record = new RecordErasure(erasure, store, rule, space, key)
      await erasure.handle(rule.describe(space, key), verdict, async () =>
        record.treat(await open()),
      )
    }
  })
}

class RecordErasure {
  readonly #erasure: Erasure
  readonly #store: Store
  readonly #rule: RecordRule
  readonly #space: string
  readonly #key: string

  constructor(erasure: Erasure, store: Store, rule: RecordRule, space: string, key: string) {
    this.#erasure = erasure
    this.#store = store
    this.#rule = rule
    this.#space = space
    this.#key = key
  }

  async treat(records: RecordStore): Promise<Obstacle | (() => Promise<Attempt>)> {
    const record = await records.get(this.#space, this.#key)
    if (record === undefined) return () => this.#purge()
    if (this.#search(record) === 'absent') return async () => 'erased'
    const change = await this.#changeOf(records, record)
    return 'reason' in change ? change : () => this.#apply(records, record, change)
  }

  async #changeOf(records: RecordStore, record: StoredRecord): Promise<Change | Obstacle> {
    const match = { erasure: this.#erasure, records, space: this.#space, record }
    const change = await this.#rule.treat(match)
    return 'value' in change && change.value === record.value ? keptId : change
  }

  async #apply(records: RecordStore, record: StoredRecord, change: Change): Promise<Attempt> {
    const { key, version: expected } = record
    if ('run' in change) await change.run()
    else {
      const write = change.value === undefined ? { expiresInMs: 0 } : { value: change.value }
      const version = await records.put({ space: this.#space, key, expected, ...write })
      if (version === undefined) return 'changed'
    }
    const after = await records.get(this.#space, key)
    if (after === undefined) return this.#purge()
    if (this.#search(after) === 'absent') return 'erased'
    return (await this.#changeOf(records, after)) === keptId ? 'id-kept' : 'changed'
  }

  #search({ key, value }: StoredRecord): Verdict {
    return this.#erasure.search([key, this.#rule.payloadOf(value)])
  }

  /** An engine keeps an expired record for a while, and the key of a deleted one. */
  async #purge(): Promise<'erased'> {
    await this.#store.erasure.purgeRecord(this.#space, this.#key)
    return 'erased'
  }
}
