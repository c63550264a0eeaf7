/** Two processes that share our stores answer as one process with the libraries' memory stores. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { beforeAll, expect, it } from 'vitest'
import { expressRateLimitStore } from '../../../../src/api/stores.ts'
import { holdfast } from '../../../../src/index.ts'

const paths = {
  express:
    'plain plain/reset plain login login?status=401 paid?status=500 paid plan?limit=0 plan?limit=7 plan?limit=1e30 both',
  fastify: 'a b own ban group1 group2 zero backoff restart huge hook1 hook3',
  nest: 'plain',
}

/** Times are rounded to hours. */
async function get(port: number, path: string) {
  const response = await fetch(`http://127.0.0.1:${port}/${path}`, {
    headers: { connection: 'close' },
  })
  const headers = [...response.headers]
    .filter(([name]) => /limit|retry/.test(name))
    .map(([name, value]) => [
      name,
      /reset|retry/.test(name) ? Math.round(Number(value) / 3_600) : value,
    ])
  const body = await response.text()
  return { status: response.status, headers, body: response.ok && body }
}

export function libraryCases(engine: string, start): void {
  const apps = []
  let place: { url: string; driver(): never; stop(): unknown }
  beforeAll(async () => {
    place = await start()
    const children = []
    for (let index = 0; index < 2; index++) {
      const child = fork(new URL('./apps.mjs', import.meta.url), [engine, place.url], {
        execArgv: [],
      })
      children.push(child)
      apps.push((await once(child, 'message'))[0])
    }
    return async () => {
      await Promise.all(children.map((child) => child.kill('SIGKILL') && once(child, 'exit')))
      await place.stop()
    }
  }, 180_000)

  it.each(Object.keys(paths))('%s gives the same statuses and headers', async (library) => {
    for (const path of paths[library].split(' ')) {
      // Reading the hits also waits for a decrement, which follows the response.
      const calls = library === 'express' ? [path, `${path.split(/\W/)[0]}/hits`] : [path]
      for (const app of [...apps, ...apps, apps[0]]) {
        for (const call of calls)
          expect(await get(app.ours[library], call), path).toEqual(
            await get(apps[0].memory[library], call),
          )
      }
    }
  })

  it.each(Object.keys(paths))('%s allows exactly the limit in a race', async (library) => {
    const responses = await Promise.all(
      Array.from({ length: 60 }, (_, index) => get(apps[index % 2].ours[library], 'race')),
    )
    expect(responses.map(({ status }) => status).sort()).toEqual([
      ...Array(25).fill(200),
      ...Array(35).fill(429),
    ])
  })

  it('keeps keys of any text apart', async () => {
    const node = holdfast({ namespace: 'keys', otherwise: place.driver(), observe: [] })
    const store = expressRateLimitStore(node, 'keys')
    const long = 'é'.repeat(9_000)
    const keys = [
      '',
      ' ',
      'a',
      'A',
      'a ',
      'a\0',
      '\ud800',
      '\ud801',
      '😀',
      '%_*{}',
      '__proto__',
      long,
      `${long}!`,
      7,
      undefined,
    ]
    const counts = await Promise.all([...keys, ...keys].map((key) => store.increment(key))).finally(
      () => node.stop(),
    )
    expect(counts.map(({ totalHits }) => totalHits)).toEqual(
      [1, 2].flatMap((hits) => keys.map(() => hits)),
    )
  })
}
