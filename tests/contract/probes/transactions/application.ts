/**
 * What the application brings to a transaction: its own pool, and another service.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { saga } from '../../../../src/api/transactions.ts'
import { check, eventually, gate, pause, succeeds, watch } from '../../harness/checks.ts'
import type { Scene } from '../../harness/scene.ts'
import { drivers, query } from '../../harness/servers.ts'
import type { Limit, Setup } from '../../probe.ts'

const ignore = () => {}

/** The pool is small, so that callers queue for it. */
export function databaseOf({ scene, url }: Pick<Setup, 'scene' | 'url'>) {
  return scene.once(`database at ${url}`, () => {
    const pool =
      scene.engine === 'postgres'
        ? new pg.Pool({ connectionString: url, max: 4 })
            .on('error', ignore)
            .on('connect', (client) => client.on('error', ignore))
        : createPool({ uri: url, connectionLimit: 4 })
    scene.defer(() => void pool.end().catch(ignore))
    return drivers[scene.engine](pool)
  })
}

/** The end of a case can interrupt a commit. A branch that stayed prepared would hold back the topics on the shared server. */
export function rollBackPreparedAtEnd(scene: Scene, prefix: string) {
  const ask = (sql: string) => query(scene.url, sql)
  async function rollbacks(): Promise<string[]> {
    if (scene.engine === 'mysql')
      return (await ask('XA RECOVER'))
        .filter(({ data }) => `${data}`.startsWith(prefix))
        .map(
          ({ data, gtrid_length: at, formatID }) =>
            `XA ROLLBACK '${data.slice(0, at)}', '${data.slice(at)}', ${formatID}`,
        )
    // A branch that is still open may be about to prepare.
    await ask(
      `SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE application_name LIKE '${prefix}%'`,
    )
    const rows = await ask(`SELECT gid FROM pg_prepared_xacts WHERE gid LIKE '${prefix}%'`)
    return rows.map(({ gid }) => `ROLLBACK PREPARED '${gid}'`)
  }
  async function rollBack() {
    // MySQL lets nobody else end a branch while its connection is open.
    for (const { link } of scene.processes) link.cut()
    await eventually(
      async () => (await Promise.allSettled((await rollbacks()).map(ask))).length === 0,
      'a branch stayed prepared',
    )
  }
  scene.once(`rollback of ${prefix}`, () => scene.defer(rollBack))
}

const accept: RequestListener = (request, response) =>
  request.resume().on('end', () => response.end())

/** @returns its URL. */
export function service(scene: Scene, name = 'healthy', listener = accept): Promise<string> {
  return scene.once(`service ${name}`, async () => {
    const server = createServer({ keepAliveTimeout: 120_000 }, listener)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    scene.defer(() => server.close().closeAllConnections())
    return `http://127.0.0.1:${server.address().port}`
  })
}

export const silentService = (scene: Scene) => service(scene, 'silent', ignore)

export const firstDeadLetter = (feature, _?: string, limit?: Limit) =>
  feature.deadLetters(limit)[Symbol.asyncIterator]().next()

/** Workers stop together, so a step that is being drained calls a feature that is itself stopping. */
export async function callFromDrainedStep(scene: Scene) {
  const own = await scene.warm()
  const [entered, proceed] = [gate(), gate()]
  const outer = saga(own.node, 'outer', { ttlMs: 60_000 }).step('call', {
    run() {
      entered.open()
      return call
    },
  })
  const call = proceed.opened.then(async () => void (await own.run('nested')))
  await outer.begin({})
  await entered.opened
  const stop = own.node.stop({ drainMs: 120_000 })
  await pause(200)
  proceed.open()
  await succeeds(call, 'a call from a running step')
  await succeeds(stop, 'stop()')
  await scene.start()
  await scene.entered('nested')
}

export async function cancelFromAnotherRequest(scene: Scene) {
  const own = await scene.start()
  const request = new AsyncLocalStorage()
  const seen = []
  scene.block('first')
  watch(own.run('first'))
  const { signal } = await scene.entered('first')
  signal.addEventListener('abort', () => seen.push(request.getStore()))
  await request.run('operator', () => own.feature.cancel('first', 'not needed'))
  await eventually(() => seen.length > 0, 'the signal did not abort')
  check(seen[0] === undefined, 'an abort listener saw the context of cancel()')
}

/** What the stop has cut short must be due at once. */
export async function handOverStuckWork(scene: Scene) {
  const leaving = await scene.start()
  const records = await (await scene.define()).node.port('records')
  scene.block('first')
  await leaving.run('first')
  await scene.entered('first')
  await succeeds(leaving.node.stop({ drainMs: 200 }), 'stop()')
  const { records: due, nextInMs } = await records.take('decision', { limit: 1, holdMs: 1_000 })
  check(due.length === 1 || nextInMs < 1_000, `others must wait ${nextInMs} ms`)
}
