import pg from 'pg'
import { z } from 'zod'
import { pgbouncer } from '../../../../src/api/testing/engines.ts'
import { branch, remoteBranch, saga } from '../../../../src/api/transactions.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { check, eventually, succeeds, watch } from '../../harness/checks.ts'
import { drivers, query, serverUrl } from '../../harness/servers.ts'
import { probe } from '../../probe.ts'
import { databaseOf, service, silentService } from './application.ts'
import { begin, inVersions, timeoutMs } from './durable.ts'

const request = (protocol, operation, id, limit = {}) => ({
  protocol,
  operation,
  id,
  gid: id,
  branchId: '01',
  input: { id },
  timeoutMs,
  ...limit,
})

async function serve(callee, ...call) {
  const { status } = await callee.rpc(request(...call))
  check(status === 'done', `the branch answered ${status}`)
}

const xaBranch = (setup, limit) =>
  branch(setup.node, 'prepared', { database: databaseOf(setup), prepare() {}, ...limit })

/** The application's statements wait for the row of a prepared branch, on all of the pooler's connections. */
async function commitBehindPooler(scene) {
  const direct = await serverUrl('postgres')
  const { hostname: host, port } = new URL(direct)
  const pooler = await pgbouncer({ host, port: Number(port) }, { poolSize: 2 })
  const pool = new pg.Pool({ connectionString: pooler.url })
  scene.defer(() => pool.end().finally(() => pooler.stop()))
  const update = `UPDATE ${scene.namespace} SET units = 2`
  await pool.query(`CREATE TABLE ${scene.namespace} AS SELECT 1 AS units`)
  const node = holdfast({ namespace: scene.namespace, observe: [] })
  scene.defer(() => node.stop())
  const define = (name, options) =>
    branch(node, name, {
      database: drivers.postgres(pool, options),
      prepare: async (_, { tx }) => void (await tx.query(update)),
    })
  const refusal = await serve(define('pooled'), 'xa', 'action', 'a').catch((error) => error)
  check(/direct/.test(refusal?.message), 'a branch prepares without `direct`')
  const sell = define('sell', { direct })
  await serve(sell, 'xa', 'action', scene.namespace)
  watch(Promise.all([pool.query(update), pool.query(update)]))
  const blocked = `FROM pg_stat_activity WHERE query = '${update}' AND wait_event_type = 'Lock'`
  await eventually(
    async () => (await query(direct, `SELECT ${blocked}`)).length === 2,
    'no statement waits',
  )
  const commit = serve(sell, 'xa', 'commit', scene.namespace)
  try {
    await succeeds(commit, 'the commit', 2_000)
  } finally {
    await query(direct, `SELECT pg_cancel_backend(pid) ${blocked}`)
    await Promise.allSettled([commit])
  }
}

export const probes = [
  probe({
    name: 'remote branches',
    variant: 'callee',
    covers: ['branch'],
    engines: ['postgres', 'mysql'],
    callback: 'caller',
    define: (setup) =>
      branch(setup.node, 'stock', {
        database: databaseOf(setup),
        run: ({ id }, { signal }) => setup.callback(id, signal),
        compensate() {},
        timeoutMs: timeoutMs * setup.version,
      }),
    run: (stock, { id }) => serve(stock, 'saga', 'action', id),
    waits: {
      'rpc: timeoutMs': (stock, key, limit) => serve(stock, 'saga', 'action', key, limit),
    },
    cases: {
      'isolation/pooler': commitBehindPooler,
      async 'deadlines/XA decision'(scene) {
        const own = await scene.define()
        const callee = xaBranch(own, { timeoutMs: 200 })
        await own.node.start()
        own.link.hold()
        const call = watch(serve(callee, 'xa', 'rollback', 'order'))
        await eventually(() => call.isSettled, 'a rollback outlived timeoutMs', 1_400)
        check(call.error?.outcome === 'unknown', 'its outcome is not unknown', call.error)
      },
      async 'deploys/stricter schema'(scene) {
        const define = (own, input) =>
          branch(own.node, 'seat', {
            database: databaseOf(own),
            input,
            try() {},
            confirm() {},
            cancel() {},
          })
        await serve(define(await scene.start(), z.object({})), 'tcc', 'try', 'order')
        const next = define(await scene.start(), z.object({ row: z.number() }))
        await succeeds(serve(next, 'tcc', 'confirm', 'order'), 'the confirm')
      },
    },
  }),
  probe({
    name: 'remote branches',
    variant: 'headers',
    exempt: { 'order/every method': 'These are the methods of a saga.' },
    covers: ['saga'],
    engines: ['redis'],
    callback: 'worker',
    async define({ node, scene, version, callback }) {
      const url = await service(scene)
      const remote = remoteBranch(
        { action: url },
        {
          headers: ({ input }) => callback(input.id).then(() => ({})),
        },
      )
      return inVersions(version, (options) =>
        saga(node, 'order', options).step(`pay-${options.version}`, { remote, timeoutMs }),
      )
    },
    run: begin,
    cases: {
      async 'deadlines/silent service'(scene) {
        const { node } = await scene.start()
        const url = await silentService(scene)
        for (const options of [{}, { fetch }, { headers: () => new Promise(() => {}) }]) {
          const calls = [{ timeoutMs: 200 }, { signal: AbortSignal.timeout(200) }].map((limit) =>
            watch(remoteBranch(url, options).send(node, request('saga', 'action', 'a', limit))),
          )
          await eventually(
            () => calls.every(({ error }) => error?.outcome),
            `a request with { ${Object.keys(options)} } outlived its limit`,
            1_400,
          )
        }
      },
    },
  }),
]
