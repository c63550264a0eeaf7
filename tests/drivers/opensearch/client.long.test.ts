/** The official client against what proxies and failing nodes answer. */
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { Client } from '@opensearch-project/opensearch'
import { expect, it, onTestFinished } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { opensearchRequests } from '../../../src/drivers/opensearch/client.ts'
import { bulkApply } from '../../../src/drivers/opensearch/writes.ts'
import { freePort } from '../../../src/testing/engines/ports.ts'

async function served(
  reply: (response: ServerResponse, ids: string[]) => unknown,
  before: string[] = [],
  requestTimeout = 30_000,
) {
  const server = createServer(async (request, response) => {
    const ids = [...(await text(request)).matchAll(/"_id":"(\w+)"/g)].map(([, id = '']) => id)
    reply(response.setHeader('content-type', 'application/json'), ids)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const nodes = [...before, `http://127.0.0.1:${(server.address() as AddressInfo).port}`]
  const client = new Client({ nodes, requestTimeout })
  const runtime = nodeRuntime()
  onTestFinished(async () => {
    server.close().closeAllConnections()
    await Promise.all([client.close(), runtime.close()])
  })
  const send = opensearchRequests(client, runtime.timers)
  const apply = bulkApply(send, runtime.timers, 'a', true)
  const set = (...ids: string[]) =>
    Promise.all(
      ids.map((id) =>
        apply({ id, version: 1, body: '{}', words: [], values: {} }).catch(
          ({ code, outcome }) => `${code} ${outcome}`,
        ),
      ),
    )
  return { send, set }
}

const items = (all: object[]) => JSON.stringify({ items: all.map((index) => ({ index })) })
const created = { status: 201 }

it('G-8: each item has the outcome of its status', async () => {
  const failed = (status: number, type: string, reason = 'why') => ({
    status,
    error: { type, reason },
  })
  const { set } = await served((response) =>
    response.end(
      items([
        created,
        failed(
          409,
          'version_conflict_engine_exception',
          '[b]: version conflict, current version [7] is higher',
        ),
        failed(429, 'rejected_execution_exception'),
        failed(400, 'mapper_parsing_exception', 'version conflict, current version [7]'),
        failed(503, 'unavailable_shards_exception'),
      ]),
    ),
  )
  expect(await set('a', 'b', 'c', 'd', 'e', 'unanswered')).toEqual([
    undefined,
    7,
    'busy not-applied',
    'invalid-argument invalid',
    'outcome-unknown unknown',
    'outcome-unknown unknown',
  ])
})

it('splits a batch that is too large', async () => {
  const { set } = await served((response, ids) =>
    ids.length > 2 || ids.includes('huge')
      ? response.writeHead(413).end()
      : response.end(items(ids.map(() => created))),
  )
  expect(await set('a', 'huge', 'c', 'd')).toEqual([
    undefined,
    'limit-exceeded not-applied',
    undefined,
    undefined,
  ])
})

it('a write that cannot connect goes to the next node', async () => {
  const down = `http://127.0.0.1:${await freePort()}`
  const { set } = await served((response) => response.end(items([created])), [down])
  expect([await set('a'), await set('b')]).toEqual([[undefined], [undefined]])
})

it('an answer that stops halfway misses the deadline', async () => {
  const { set, send } = await served((response) => response.write('{'), [], 1_000)
  const read = send({ method: 'GET', path: '/a' }).catch((error: unknown) => error)
  expect(await set('a')).toEqual(['deadline-exceeded unknown'])
  expect(await read).toMatchObject({ code: 'deadline-exceeded', outcome: 'not-applied' })
})
