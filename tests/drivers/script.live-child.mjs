// A user's script on one driver. It never stops its node, unless the action says so. The plan is JSON in `PLAN`.
import { registerHooks } from 'node:module'
import { inspect } from 'node:util'

const {
  driver: name,
  url,
  port,
  action,
  hidden = [],
  options,
  client,
} = JSON.parse(process.env.PLAN)

// Packages that count as not installed.
registerHooks({
  resolve(specifier, context, next) {
    if (hidden.includes(specifier)) throw new Error(`Cannot find package ${specifier}`)
    return next(specifier, context)
  },
})

const { holdfast } = await import('holdfast')
const { sqlite } = await import('holdfast/drivers/sqlite')
const { lock } = await import('holdfast/coordination')
const { queue, topic } = await import('holdfast/messaging')

const clients = {
  pg: async () =>
    new (await import('pg')).default.Pool({ connectionString: url, allowExitOnIdle: true }),
  'node-redis': async () => (await import('redis')).createClient({ url }).connect(),
}
const given = client ? await clients[client]() : url
const driver = (await import(`holdfast/drivers/${name}`))[name](given, options)
const events = []
const node = holdfast({
  namespace: 'shop',
  otherwise: sqlite(process.env.FILE),
  [port]: driver,
  ...(port === 'otherwise' && name === 'redis' && { cache: driver }),
  observe: [{ event: (...event) => events.push(event) }],
})
const say = (line) => process.stdout.write(`${line}\n`)
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
const invoices = () => lock(node, 'invoice', { ttlMs: 10_000, fence: false })

const uses = {
  leases: async () => (await invoices().acquire('42')).release(),
  queues: () => queue(node, 'orders').send('soap'),
  logs: () => topic(node, 'news').send('soap'),
  search: async () =>
    (await node.port('search')).open({
      index: 'products',
      layout: '1',
      shards: 1,
      copies: 1,
      shard: 0,
      copy: 0,
    }),
  async otherwise() {
    for (const use of [uses.leases, uses.queues, uses.logs]) await use()
    if (name === 'redis') await (await node.port('cache')).read('prices', 'soap')
  },
}

const actions = {
  use: uses[port],
  async stop() {
    await uses[port]()
    await node.stop()
    say('stopped')
    await new Promise((resolve) => process.stdin.on('end', resolve).resume())
  },
  async fail() {
    const error = await uses[port]().then(
      () => ({}),
      (thrown) => thrown,
    )
    const shown = [error, error.details, events, node, driver, await node.publications.read()]
    say(
      inspect(shown, { depth: 30, showHidden: true, maxArrayLength: null, maxStringLength: null }),
    )
    say(`failed: ${error.outcome}: ${error.message}`)
  },
  /** Only the pending call keeps it alive. */
  async wait() {
    const held = await invoices().acquire('42')
    setTimeout(() => held.release(), 1_500).unref()
    const other = holdfast({
      namespace: node.namespace,
      otherwise: sqlite(process.env.FILE),
      [port]: driver,
      observe: [],
    })
    await (await lock(other, 'invoice', { ttlMs: 10_000, fence: false }).acquire('42')).release()
  },
  /** Only the consumer keeps it alive. */
  async consume() {
    const orders = queue(node, 'late')
    const handled = new Promise((resolve) =>
      orders.consume(async () => resolve(), { concurrency: 1 }),
    )
    await node.start()
    setTimeout(() => orders.send('soap'), 1_500).unref()
    await handled
    await node.stop()
  },
  /** The test restarts the server meanwhile. */
  async survive() {
    await uses[port]()
    say('ready')
    await new Promise((resolve) => process.stdin.on('end', resolve).resume())
    while (
      !(await uses[port]().then(
        () => true,
        () => false,
      ))
    )
      await pause(200)
    while (!events.some(([event]) => event === 'backgroundRecovered')) await pause(100)
    say(events.map(([event, { task }]) => `${event}: ${task}`).join('\n'))
    given.destroy?.()
  },
}
await actions[action]()
say('done')
