/** Events, audit logs and search indexes between the other pairs of SQL engines. */
import { test } from 'vitest'
import { storeFactory, suiteOn } from './stores.ts'
import { movesTables } from './table-cases.ts'

const newStore = storeFactory()

for (const [from, to] of [
  ['sqlite', 'sqlite'],
  ['sqlite', 'mariadb'],
  ['mariadb', 'postgres'],
  ['postgres', 'mysql'],
  ['mysql', 'sqlite'],
] as const) {
  suiteOn([from, to], 'holdfast move', () => {
    test(`takes events and audit logs from ${from} to ${to}`, async ({ expect }) =>
      movesTables(expect, await newStore(from), await newStore(to)))
  })
}
