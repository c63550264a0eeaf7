/** A rollback: the previous release takes over a schedule that this build is rechecking. */

import { createRequire } from 'node:module'
import { join } from 'node:path'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { entryPoint } from '../golden/entry-point.mjs'
import { builtRelease, newStore, previousRelease, project } from '../golden/stores.mjs'

let release: string
beforeAll(() => {
  release = builtRelease(previousRelease)
}, 900_000)

it('the previous release runs a schedule that counts its early wakeups, and this build continues it', async () => {
  const store = await newStore('sqlite')
  onTestFinished(store.stop)
  const runs = []
  function define(build) {
    const load = (path) => createRequire(import.meta.url)(entryPoint(build, path))
    const otherwise = load('drivers/sqlite').sqlite(join(store.address.folder, 'plans.db'))
    const node = load('.').holdfast({ namespace: 'shop', otherwise })
    onTestFinished(() => node.stop())
    const to = load('jobs').job(node, 'charge')
    to.consume((input) => void runs.push([build, input]))
    const plans = load('jobs').schedules(node, 'plans', { to })
    return { node, plans }
  }

  const first = define(project)
  await first.node.start()
  await first.plans.set('a', { everyMs: 86_400_000, input: 12 })
  await first.plans.pause('a')
  await first.plans.resume('a')
  const records = await first.node.port('records')
  const read = async () => JSON.parse((await records.get('schedules/plans', 'a')).value)
  await expect.poll(read).toHaveProperty('earlyWakeups')
  const { next } = await first.plans.find('a')
  await first.node.stop()

  const operator = define(project)
  for (const [index, build] of [release, project].entries()) {
    const { node, plans } = define(build)
    expect(await plans.find('a')).toMatchObject({ input: 12, next })
    await operator.plans.trigger('a')
    await node.start()
    await expect.poll(() => runs.slice(index)).toEqual([[build, 12]])
    await node.stop()
  }
})
