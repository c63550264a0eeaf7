/** What `holdfast doctor` finds after a deploy that has renamed everything. */
import { setTimeout as sleep } from 'node:timers/promises'
import { test } from 'vitest'
import { checkServer } from '../../../../src/tools/cli/doctor/server.ts'
import { checkTablesInFile } from '../../../../src/tools/cli/doctor/tables.ts'
import {
  insertOutboxRow,
  startOutbox,
  strandedNames,
  strandWork,
} from '../../../node/unclaimed/release.ts'
import { addressIn, storeFactory, suiteOn, withNode } from '../../move/stores.ts'

const newStore = storeFactory()

for (const kind of ['sqlite', 'postgres', 'mysql', 'redis'] as const) {
  suiteOn([kind], `holdfast doctor on ${kind}`, () => {
    test('names the due work that no process serves', async ({ expect }) => {
      const store = await newStore(kind)
      const expected = strandedNames.filter((name) => kind !== 'redis' || !name.endsWith('tcc'))
      await withNode(store, (node) => strandWork(node, 3_000))
      if (kind !== 'redis') {
        await withNode(store, (node) => startOutbox(node, 'old'))
        await withNode(store, (node) => insertOutboxRow(node, 'old', 'queue/old'))
        expected.push('outbox old')
      }
      async function examine() {
        await sleep(1_000)
        const findings = await (kind === 'sqlite'
          ? checkTablesInFile(store.store)
          : checkServer((await addressIn(store)).driver, 'holdfast'))
        const own = findings.filter(({ subject }) => subject === 'unclaimed work')
        return own.map(({ found, text }) => found ?? text).sort()
      }
      await sleep(7_000)
      await expect.poll(examine, { timeout: 60_000 }).toEqual(expected.sort())
    })
  })
}
