/** Two builds serve one idempotent route, and its handler runs once for each key. */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { Hono } from 'hono'
import { expect, it, onTestFinished } from 'vitest'
import { entryPoint } from '../entry-point.mjs'
import { builtRelease, newStore, previousRelease, project, releases } from '../stores.mjs'

const patiently = { timeout: 900_000 }

async function newRoute() {
  const store = await newStore('sqlite')
  onTestFinished(store.stop)
  let runs = 0
  return (build: string, whileRunning = async () => {}) => {
    const load = (path) => createRequire(import.meta.url)(entryPoint(build, path))
    const otherwise = load('drivers/sqlite').sqlite(join(store.address.folder, 'web.db'))
    const node = load('').holdfast({ namespace: 'web', otherwise, observe: [] })
    onTestFinished(() => node.stop())
    const charges = load('transactions').idempotency(node, 'charges', { ttlMs: 60_000 })
    const app = new Hono().post(load('hono').idempotent(charges), async (c) => {
      runs += 1
      await whileRunning()
      return c.text(`run ${runs}`)
    })
    async function send(): Promise<string> {
      const headers = { 'idempotency-key': 'a', authorization: 'Bearer ann' }
      const response = await app.request('/', { method: 'POST', headers })
      return response.ok ? response.text() : `${response.status}`
    }
    return { send, stop: () => node.stop() }
  }
}

it.each(Object.keys(releases))(
  'a retry gets the response that %s stored',
  patiently,
  async (release) => {
    const start = await newRoute()
    const old = start(builtRelease(releases[release]))
    expect(await old.send()).toBe('run 1')
    await old.stop()
    expect(await start(project).send()).toBe('run 1')
  },
)

it.each(['this build', 'the previous release'])(
  'the other build waits for %s, and replays its response',
  patiently,
  async (first) => {
    const builds = [project, builtRelease(previousRelease)]
    if (first !== 'this build') builds.reverse()
    const start = await newRoute()
    const other = start(builds[1])
    const meanwhile: string[] = []
    const one = start(builds[0], async () => void meanwhile.push(await other.send()))
    expect([await one.send(), ...meanwhile, await other.send()]).toEqual(['run 1', '409', 'run 1'])
  },
)
