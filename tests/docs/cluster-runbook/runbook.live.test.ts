/** The quickest procedures of `docs/operations/cluster.md`. The others are in `runbook.long.test.ts`. */
import { expect, it } from 'vitest'
import { read } from '../samples.ts'
import { blocksOf, founders, runbookCluster, until } from './runbook.ts'

it('a dead member shows in the status and the metrics, and is replaced', async () => {
  const cluster = await runbookCluster()
  const { records } = cluster.connect()
  await records.add('s', 'n', { by: 1 })
  const scrape = async (ids: readonly string[]): Promise<string> =>
    (await Promise.all(ids.map(async (id) => (await cluster.get(id, '/metrics')).text()))).join('')
  await until(async () => expect(await scrape(founders)).toContain('reachable_voters 3\n'))

  const metrics = await scrape(founders)
  const alerted = read('monitoring/cluster-alerts.yml').match(/holdfast_\w+/g) ?? []
  const [, table = ''] =
    /`holdfast_cluster_…`([\s\S]*?)\n\n/.exec(read('docs/operations/cluster.md')) ?? []
  const documented = [...table.matchAll(/`(\w+)`/g)].map(([, name]) => `holdfast_cluster_${name}`)
  expect([...alerted, ...documented].filter((name) => !metrics.includes(`\n${name}`))).toEqual([])

  await cluster.stop('c', 'SIGKILL')
  await until(async () => expect(await scrape(['a', 'b'])).toContain('reachable_voters 2\n'))
  await until(async () =>
    expect(await cluster.status()).toEqual({
      code: 2,
      output: expect.stringMatching(/KiB of \d+ MiB[\s\S]*one more failure would stop/),
    }),
  )
  const output = () => ['a', 'b'].map((id) => cluster.members.get(id)?.output()).join()
  await until(async () => expect(output()).toMatch(/holdfast warn: .* to "c"/))

  const [remove, start, join] = blocksOf('Replace a member')
  await cluster.run(remove)
  cluster.start('d', start)
  await until(async () => expect((await cluster.get('d', '/health/live')).status).toBe(200))
  expect((await cluster.get('d', '/health')).status).toBe(503)
  await cluster.run(join, 'd')
  await cluster.healthy(['d'])
  await until(async () => expect(await cluster.status()).toMatchObject({ code: 0 }))
  await cluster.stop('a', 'SIGTERM')
  expect(await records.add('s', 'n', { by: 1 })).toBe(2n)
}, 240_000)
