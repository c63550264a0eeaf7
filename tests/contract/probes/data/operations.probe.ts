import { equal } from 'node:assert/strict'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { backup, replication, store } from '../../../../src/api/data.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { s3 } from '../../../../src/api/drivers/s3.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { cutter, postgresGroup } from '../../../../src/api/testing/engines.ts'
import { reencrypt } from '../../../../src/node/encryption/rotation/reencrypt.ts'
import { check, eventually, succeeds, watch, within } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { databaseOf, folderOf } from './support.ts'

const daily = { everyMs: 86_400_000, retainMs: 86_400_000, logEveryMs: 100, ttlMs: 60_000 }
const secrets = ['the older secret, of 32 characters', 'the newer secret, of 32 characters']

async function checkAborts(calls) {
  for (const [name, begin] of Object.entries(calls)) {
    const call = watch(begin({ signal: AbortSignal.timeout(200) }))
    await eventually(() => call.isSettled, `${name} still waits for a silent server`, 1_400)
    equal(call.error.outcome, 'not-applied')
  }
}

/** The URLs of a primary and its standby. */
const serversOf = (scene) =>
  scene.once('servers', async () => {
    const group = await postgresGroup(2)
    scene.defer(() => group.stop())
    return group.servers.map(({ url }) => url)
  })

function replicated({ node, scene }, name: string, urls: string[]) {
  const [a, b] = urls.map((url) => databaseOf({ scene, url }))
  return replication(node, name, { servers: { a, b }, confirmedBy: 0, ttlMs: 20_000 })
}

const fileOf = (scene) => join(folderOf(scene), 'shop.db')
const ordersOf = (scene) =>
  scene.once('orders', () => {
    const database = new DatabaseSync(fileOf(scene))
    scene.defer(() => database.close())
    database.exec(
      'PRAGMA journal_mode = WAL; PRAGMA busy_timeout = 5000; CREATE TABLE orders (id text)',
    )
    return database
  })

export const probes = [
  probe({
    name: 'backups',
    covers: ['backup'],
    engines: ['redis'],
    hasBackgroundWork: true,
    define({ node, scene, version }) {
      ordersOf(scene)
      const [from, to] = [sqlite(fileOf(scene)), files(folderOf(scene))]
      return backup(node, 'orders', { ...daily, from, to, retainMs: daily.retainMs * version })
    },
    run(nightly, { id }, { scene }) {
      ordersOf(scene).exec(`INSERT INTO orders VALUES ('${id}')`)
      return nightly.wait()
    },
    cases: {
      async 'shutdown/last commits'(scene) {
        const own = await scene.warm()
        ordersOf(scene).exec("INSERT INTO orders VALUES ('last')")
        await succeeds(own.node.stop({ drainMs: 120_000 }), 'stop()')
        const into = join(folderOf(scene), 'restored.db')
        await (await scene.define()).feature.restore({ into })
        const restored = new DatabaseSync(into)
        scene.defer(() => restored.close())
        check(
          restored.prepare('SELECT * FROM orders').all().length === 2,
          'a commit was not shipped',
        )
      },
      async 'deadlines/silent bucket'(scene) {
        const { node } = await scene.define()
        const bucket = await cutter(scene.url)
        bucket.hold()
        const { S3 } = await import('@aws-sdk/client-s3')
        const client = new S3({
          endpoint: `http://${new URL(bucket.url).host}`,
          region: 'test',
          forcePathStyle: true,
          credentials: { accessKeyId: 'test', secretAccessKey: 'test' },
        })
        scene.defer(() => bucket.close().then(() => client.destroy()))
        const [from, to] = [sqlite(fileOf(scene)), s3(client, { bucket: 'backups' })]
        const remote = backup(node, 'remote', { ...daily, from, to })
        await checkAborts({
          wait: remote.wait,
          verify: remote.verify,
          restore: (limit) => remote.restore({ ...limit, into: `${fileOf(scene)}.restored` }),
        })
      },
      async 'visibility/former primary'(scene) {
        const own = await scene.define()
        const urls = await serversOf(scene)
        const orders = replicated(own, 'orders', urls)
        const [from, to] = [databaseOf({ scene, url: urls[0] }), files(folderOf(scene))]
        const nightly = backup(own.node, 'primary', { ...daily, from, to })
        await own.node.start()
        await nightly.wait()
        await orders.switchTo('b')
        const wait = watch(nightly.wait())
        await within(60_000, () => wait.isSettled)
        check(wait.value === undefined, 'wait() vouched for a former primary')
      },
    },
  }),
  probe({
    name: 'replication',
    covers: ['replication'],
    isExperimental: true,
    engines: ['redis'],
    callback: 'caller',
    callers: 8,
    define: async (setup) => replicated(setup, 'orders', await serversOf(setup.scene)),
    run: (orders, { id }, { callback }) => orders.transaction(() => callback(id)),
    cases: {
      async 'deadlines/silent servers'(scene) {
        const own = await scene.define()
        const links = await Promise.all((await serversOf(scene)).map((url) => cutter(url)))
        for (const link of links) scene.defer(link.close)
        const orders = replicated(
          own,
          'distant',
          links.map(({ url }) => url),
        )
        const transaction = (limit?) => orders.transaction(() => {}, limit)
        for (const name of ['the first transaction', 'a later one']) {
          for (const link of links) link.hold()
          await checkAborts({ [name]: transaction })
          for (const link of links) link.heal()
          await succeeds(transaction(), 'the next transaction')
        }
      },
    },
  }),
  probe({
    name: 'encryption',
    variant: 'rotation',
    covers: ['reencrypt'],
    engines: ['postgres'],
    callers: 4,
    nodeOptions: ({ version }) => ({ secrets: version === 1 ? secrets : secrets.toReversed() }),
    define: ({ node }) => ({ node, codes: store(node, 'codes') }),
    async run({ node, codes }, { key, id }) {
      await codes.set(key, id)
      await reencrypt(node)
      equal(await codes.get(key), id)
    },
    waits: { 'reencrypt: signal': ({ node }, _, limit) => reencrypt(node, limit) },
    reads: { check: ({ node }) => reencrypt(node, { check: true }) },
    exempt: {
      'order/every method': 'These are the methods of a store.',
      cost: 'A key rotation reads all stored values.',
    },
  }),
]

export const unprobed = {
  erase: 'A tool that reads every store once. `tests/tools/erase` has its cases.',
}
