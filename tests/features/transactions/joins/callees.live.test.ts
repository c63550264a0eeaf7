/** A coordinator and two of Holdfast's callees, over HTTP on loopback. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { DatabaseSync } from 'node:sqlite'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { branch, remoteBranch, tcc } from '../../../../src/api/transactions.ts'
import { holdfast, refuse } from '../../../../src/index.ts'

it('a branch that a callee joins gets the decision, and a nested TCC is refused', async () => {
  const folder = mkdtempSync(`${tmpdir()}/holdfast-joins-`)
  const node = holdfast({ namespace: 'joins', otherwise: sqlite(`${folder}/log.db`), observe: [] })
  const server = createServer({ keepAliveTimeout: 120_000 }).listen(0, '127.0.0.1')
  onTestFinished(async () => {
    await node.stop()
    server.close().closeAllConnections()
    rmSync(folder, { recursive: true })
  })
  await once(server, 'listening')
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const noop = { try() {}, confirm() {}, cancel() {} }
  const ended: string[] = []
  let nested: Promise<unknown> | undefined
  const inner = tcc(node, 'inner', { version: 1 }).step('a', noop)
  const gift = branch(node, 'gift', {
    database: sqlite(new DatabaseSync(':memory:')),
    try(_: number, context) {
      nested = inner.run(1, context).catch((error) => error)
    },
    confirm: (units) => ended.push(`confirm ${units}`),
    cancel: (units) => ended.push(`cancel ${units}`),
  })
  const stock = branch(node, 'stock', {
    ...noop,
    database: sqlite(new DatabaseSync(':memory:')),
    try: (units: number, { join }) => void join(remoteBranch(`${origin}/gift`), units),
  })
  const joins = { url: `${origin}/joins`, allow: [`${origin}/gift`] }
  const place = tcc<number>(node, 'place', { version: 1, ttlMs: 120_000, joins })
    .step('stock', { remote: remoteBranch(`${origin}/stock`) })
    .step('pay', { ...noop, try: (units) => units > 1 && refuse('too many') })
  let rejects = false
  server.on('request', (request, response) => {
    const endpoint = { gift, stock }[request.url?.split(/[/?]/)[1] as string] ?? place
    if (endpoint === gift && rejects) response.writeHead(422).end()
    else void endpoint.handle(request, response)
  })
  expect((await place.run(1)).status).toBe('committed')
  expect(await place.run(2)).toEqual({ status: 'rolled-back', reason: 'too many' })
  rejects = true
  expect((await place.run(1)).status).toBe('rolled-back')
  expect(ended).toEqual(['confirm 1', 'cancel 2'])
  expect(await nested).toMatchObject({
    outcome: 'invalid',
    message: expect.stringContaining('join()'),
  })
})
