/** Real processes contend for leases while they are killed, paused and disconnected. A reset connection loses its wake-ups. */
import { fork } from 'node:child_process'
import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished } from 'vitest'
import { cutter } from '../../../../../src/api/testing/engines.ts'
import {
  builtRelease,
  newStore,
  previousRelease,
  programOn,
  project,
} from '../../../../golden/stores.mjs'
import { suspend } from '../suspend.ts'
import { mostPassedOver, turnsOf, violationsIn } from './checker.ts'

const ttlMs = 2_000
const names = ['outer', 'inner', 'permits', 'prices']
const patience = { timeout: 120_000, interval: 250 }

async function contender(store, who: string, isOld: boolean) {
  const { engine, address } = store
  const folder = programOn(isOld ? builtRelease(previousRelease) : project)
  const program = join(folder, 'contender.mjs')
  copyFileSync(new URL('contender.live-child.mjs', import.meta.url), program)
  const link = address.url && (await cutter(address.url))
  const url = link?.url ?? join(address.folder, 'leases.db')
  const path = join(address.folder, 'history')
  const start = () =>
    fork(program, [JSON.stringify({ engine, url, path, who, ttlMs })], { execArgv: [] })
  let child = start()
  const kill = () => child.kill('SIGKILL')
  onTestFinished(async () => {
    kill()
    await link?.close()
    rmSync(folder, { recursive: true })
  })
  const faults = [
    () => {
      kill()
      child = start()
    },
    async () => {
      suspend(child, link ? undefined : url)
      await sleep(1.25 * ttlMs)
      child.kill('SIGCONT')
    },
    async () => {
      link?.hold('replies')
      await sleep(300)
      link?.reset()
      link?.heal()
    },
  ]
  return { who, link, faults, kill }
}

export async function contest(engine: string, { faults, withOld }): Promise<void> {
  const store = await newStore(engine)
  onTestFinished(store.stop)
  const path = join(store.address.folder, 'history')
  writeFileSync(path, '')
  const entries = () =>
    readFileSync(path, 'utf8')
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line))
  /** Waits until each of these contenders has had each name to itself `count` more times. @returns the turns meanwhile. */
  async function served(group, wanted: string[], count: number) {
    const before = entries().length
    const turns = () => turnsOf(entries().slice(before))
    function unserved() {
      const had = turns()
        .filter((turn) => turn.weight === 1)
        .map((turn) => `${turn.who} ${turn.name}`)
      const pairs = group.flatMap(({ who }) => wanted.map((name) => `${who} ${name}`))
      return pairs.filter((pair) => had.filter((one) => one === pair).length < count)
    }
    await expect.poll(unserved, patience).toEqual([])
    return turns()
  }

  // The old release creates the schema, which the others then migrate under it.
  const old = withOld ? [await contender(store, 'old', true)] : []
  await served(old, ['outer'], 1)
  const current = await Promise.all(['a', 'b', 'far'].map((who) => contender(store, who, false)))
  const all = [...old, ...current]
  await served(all, ['outer'], 1)
  for (let round = 0; round < faults; round += 1) {
    const victim = all[round % all.length]
    await victim.faults[round % 3]()
    await served([victim], ['outer'], 1)
  }

  for (const { kill } of old) kill()
  current[2].link?.delay(10)
  await served(current, names, 1)
  const calm = await served(current, names, 3)
  // A turn takes 15 ms or more, and a waiter is overtaken for 100 ms. The rest allows for a contender that the machine delays.
  expect(
    mostPassedOver(
      calm.filter(({ name }) => name === 'outer'),
      'far',
    ),
  ).toBeLessThan(200)
  expect(violationsIn(turnsOf(entries()))).toEqual([])
  const ofFaults = ['unavailable', 'outcome-unknown', 'lease-lost']
  expect(entries().filter(({ code, message }) => message && !ofFaults.includes(code))).toEqual([])
}
