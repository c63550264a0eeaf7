/** A search index on real servers: its ranking, and what it answers while a server is paused or dead. */
import { Client } from '@opensearch-project/opensearch'
import pg from 'pg'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { type SearchIndex, searchEngines, searchIndex } from '../../../src/api/data.ts'
import { opensearch } from '../../../src/api/drivers/opensearch.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import {
  type EngineServer,
  engineSuiteWith,
  opensearchServer,
  postgresServer,
} from '../../../src/api/testing/engines.ts'
import { type HoldfastNode, holdfast } from '../../../src/index.ts'
import { expectShopCases } from '../../scenarios/search/listing-cases.sim.ts'
import { expectRankingOfOneIndex } from '../../scenarios/search/reference-ranking.sim.ts'
import {
  expectDocumentsOfEarlierRelease,
  expectPhrases,
  expectWordsAsTyped,
} from '../../scenarios/search/text-cases.sim.ts'

vi.setConfig({ testTimeout: 400_000 })
const engineSuite = engineSuiteWith(describe, { controlled: true })
const definition = {
  schema: z.object({ name: z.string() }),
  fields: { name: 'text' },
  shards: 2,
} as const
const eventually = (work: () => Promise<unknown>) =>
  vi.waitFor(work, { timeout: 120_000, interval: 200 })

const fill = (index: SearchIndex<{ name: string }>) =>
  eventually(() =>
    Promise.all(
      Array.from({ length: 20 }, (_, at) => index.set(`p${at}`, { name: '这块肥皂很好 soap\0' })),
    ),
  )

async function expectTextCases(node: HoldfastNode): Promise<void> {
  await expectWordsAsTyped(node)
  await expectPhrases(node)
  await expectDocumentsOfEarlierRelease(node)
  await expectShopCases(node)
}

/** The mapping and the documents of 0.2, which have no positions. There are more than fit one page of the check. */
async function expectPhrasesInEarlierIndex(node: HoldfastNode, client: Client): Promise<void> {
  const alias = 'holdfast-test-old'
  const properties = {
    id: { type: 'keyword' },
    words: { type: 'text', analyzer: 'whitespace', index_options: 'freqs' },
    body: { type: 'text', index: false },
  }
  const mappings = { _meta: { layout: 'format 1; shards 1; copies 1; name: text' }, properties }
  const body = { aliases: { [alias]: {} }, mappings }
  await client.transport.request({ method: 'PUT', path: `/${alias}-1`, body })
  const documents = Array.from({ length: 1_500 }, (_, at) => {
    const [id, words] = [`d${at}`, at % 3 ? 'soap kelp' : 'kelp soap']
    return [
      { index: { _id: id } },
      { id, words, body: JSON.stringify({ version: 1, value: { name: words } }) },
    ]
  })
  await client.bulk({ index: alias, refresh: true, body: documents.flat() })
  const index = searchIndex(node, 'old', { fields: { name: 'text' } })
  await index.set('new', { name: 'Kelp soap' })
  expect((await index.find('"kelp soap"', { timeoutMs: 60_000 })).total).toBe(501)
}

function driverOf({ url }: EngineServer) {
  const pool = new pg.Pool({ connectionString: url }).on('error', () => {}) // its server was killed
  onTestFinished(() => pool.end())
  return postgres(pool)
}

engineSuite('postgres', 'search on Postgres', () => {
  it('SE-1, SE-5: four shards rank as one index and as the textbook, for 100 queries', async () => {
    await using server = await postgresServer()
    await using node = holdfast({ namespace: 'test', search: driverOf(server) })
    await expectRankingOfOneIndex(node)
    await expectTextCases(node)
  })

  it('SE-4, SE-7, SE-8: of two servers each may fail, and one that comes back catches up', async () => {
    await using one = await postgresServer()
    await using two = await postgresServer()
    const search = searchEngines([one, two].map(driverOf))
    await using node = holdfast({ namespace: 'test', search })
    const single = searchIndex(node, 'single', definition)
    const copied = searchIndex(node, 'copied', { ...definition, copies: 2, confirmedBy: 1 })
    const expectTotal = (total: number) =>
      eventually(async () =>
        expect(await copied.find('肥皂')).toMatchObject({ total, missing: [] }),
      )
    await fill(copied)
    await fill(single)

    await two.pause()
    await expectTotal(20)
    await two.kill()
    await expect(single.find('soap')).rejects.toMatchObject({ code: 'unavailable' })
    await eventually(async () =>
      expect((await single.find('soap', { partial: true })).missing).toEqual(['single/1']),
    )
    await eventually(() => copied.delete('p0'))

    await two.restart()
    const direct = new pg.Client(two.url)
    await direct.connect()
    const tombstones = "select id from holdfast_search_document where body = ''"
    await eventually(async () =>
      expect((await direct.query(tombstones)).rows).toEqual([{ id: 'p0' }]),
    )
    await direct.end()
    await one.kill()
    await expectTotal(19)
  })
})

engineSuite('opensearch', 'search on OpenSearch', () => {
  it('SE-4, SE-5: it ranks as the textbook, and its failures say whether they happened', async () => {
    await using server = await opensearchServer()
    const client = new Client({ node: server.url })
    onTestFinished(() => client.close())
    await using node = holdfast({ namespace: 'test', search: opensearch(client) })
    // Lucene computes with 32 bits, and omits the constant factor k1 + 1.
    await expectRankingOfOneIndex(node, { digits: 4, scale: 2.2 })
    await expectTextCases(node)
    await expectPhrasesInEarlierIndex(node, client)
    const index = searchIndex(node, 'products', definition)
    await fill(index)
    expect((await index.find('肥皂')).total).toBe(20)

    await server.pause()
    const pending = expect(index.delete('p0')).rejects.toMatchObject({ outcome: 'unknown' })
    await expect(index.find('soap', { timeoutMs: 1_000 })).rejects.toMatchObject({
      code: 'unavailable',
    })
    await server.kill()
    await pending
    await expect(index.delete('p0')).rejects.toMatchObject({ outcome: 'not-applied' })
  })
})
