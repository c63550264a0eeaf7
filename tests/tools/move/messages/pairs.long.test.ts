/** Queues and logs round a ring of engines, or between all pairs with `HOLDFAST_VOLUME`, and from what earlier releases have stored. */
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { engines } from '../../../features/jobs/workflow/engines.mjs'
import { loadDump } from '../../../golden/dumps.mjs'
import { newStore, releases } from '../../../golden/stores.mjs'
import { engineSuite, pairSuite } from './pairs.ts'
import { move, serverOf, sideOf } from './sides.ts'

const names = Object.keys(engines)
for (const [at, from] of names.entries()) {
  const targets = process.env.HOLDFAST_VOLUME ? names : [names[(at + 1) % names.length]]
  for (const to of targets) pairSuite(from, to)
}

const ring = ['sqlite', 'postgres', 'redis', 'mariadb']
engineSuite(['postgres', 'redis', 'mariadb'], 'dumps', () => {
  const targets = ring.map(serverOf)
  for (const version of Object.keys(releases)) {
    test.for(ring)(`of ${version} on %s move to every engine`, async (engine) => {
      const store = await newStore(engine)
      onTestFinished(store.stop)
      await loadDump(version, store)
      const url = () => store.address.url ?? join(store.address.folder, 'holdfast.db')
      const source = await sideOf({ engine, url }, 'shop')
      for (const target of targets) {
        const items = (await move(source, await sideOf(target))).map((one) => JSON.parse(one)[2])
        expect(items.map(({ type, state }) => state ?? type)).toEqual(
          expect.arrayContaining(['ready', 'delayed', 'blocked', 'dead', 'entry', 'checkpoint']),
        )
      }
    })
  }
})
