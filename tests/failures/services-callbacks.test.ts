import {
  configuration,
  distributedSnapshot,
  election,
  httpFence,
  lock,
  raft,
  semaphore,
  stateMachine,
} from '../../src/api/coordination.ts'
import {
  bulkhead,
  circuitBreaker,
  hedge,
  policy,
  retry,
  timeout,
} from '../../src/api/resilience.ts'
import {
  client,
  discovery,
  procedure,
  rollout,
  serve,
  service,
  streamOf,
  upstream,
} from '../../src/api/services.ts'
import { oddValueTests } from './odd-values.ts'

const ttl = { ttlMs: 5_000 }
const schemaOf = (validate) => ({ '~standard': { version: 1, vendor: 'test', validate } })
const limit = timeout({ timeoutMs: 1_000 })

/** Serves one procedure and calls it. */
async function called(
  node,
  { define = {}, handler = () => 1, serving = {}, calling = {}, input = 1, headers = {} },
) {
  const own = service('own', { procedures: { call: procedure(define) } })
  serve(node, own, { call: handler }, serving)
  await node.start()
  const result = await client(node, own, { timeoutMs: 3_000, ...calling }).call(input, { headers })
  if (define.output?.streamOf === undefined && result?.[Symbol.asyncIterator]) {
    for await (const _ of result);
  }
}

async function* failing(fail) {
  yield 1
  fail()
}

function machine(node, apply) {
  const protocol = raft({ members: [node.runtime.identity.process], folder: '/data' })
  return stateMachine(node, 'own', { protocol, initial: {}, apply })
}

async function snapshots({ node, another, wait }, callbacks) {
  const members = ['ann', 'bob']
  const nodes = members.map((process) => {
    const identity = { ...node.runtime.identity, process, incarnation: process }
    return another({ runtime: { ...node.runtime, identity } })
  })
  const options = { members, record: () => 1, receive() {}, restore() {}, ...callbacks }
  const [ann] = nodes.map((one) => distributedSnapshot(one, 'own', options))
  try {
    for (const one of nodes) await one.start()
    ann.send('bob', 1)
    await wait(500)
    await ann.restore(await ann.take({ timeoutMs: 1_000 }), { timeoutMs: 1_000 })
  } finally {
    for (const one of nodes) await one.stop({ drainMs: 0 })
  }
}

oddValueTests({
  'RPC handler': ({ node, fail }) => called(node, { handler: fail }),
  'one-way handler': ({ node, fail }) =>
    called(node, { define: { oneWay: true }, handler: async () => fail() }),
  'output stream': ({ node, fail }) =>
    called(node, { define: { output: streamOf() }, handler: () => failing(fail) }),
  'input stream': ({ node, fail }) =>
    called(node, {
      define: { input: streamOf() },
      input: failing(fail),
      async handler(items) {
        for await (const _ of items);
      },
    }),
  'input schema': ({ node, fail }) => called(node, { define: { input: schemaOf(fail) } }),
  'output schema': ({ node, fail }) =>
    called(node, { define: { output: schemaOf(async () => fail()) } }),
  'toJSON of an input': ({ node, fail }) => called(node, { input: { toJSON: fail } }),
  'toJSON of an output': ({ node, fail }) => called(node, { handler: () => ({ toJSON: fail }) }),
  'server interceptor': ({ node, fail }) => called(node, { serving: { interceptors: [fail] } }),
  'client interceptor': ({ node, fail }) => called(node, { calling: { interceptors: [fail] } }),
  prefer: ({ node, fail }) => called(node, { calling: { prefer: fail } }),
  'work of an upstream': ({ node, fail }) =>
    upstream(node, 'own', { endpoints: ['a:1', 'b:1'], timeoutMs: 3_000 }).run(fail, {
      idempotent: true,
    }),
  'token verifier': ({ node, fail }) =>
    called(node, {
      serving: { tokens: { verify: async () => fail() } },
      headers: { authorization: 'Bearer a' },
    }),
  'synchronous token verifier': ({ node, fail }) =>
    called(node, { serving: { tokens: { verify: fail } }, headers: { authorization: 'Bearer a' } }),
  'pick of a balancer': ({ node, fail }) => {
    const picker = () => ({ name: 'own', update() {}, pick: fail })
    return called(node, { calling: { balancer: { balancer: 'own', picker } } })
  },
  'source of a discovery': async ({ node, fail }) => {
    discovery(node, 'own', { from: { from: 'own', follow: fail } }).current()
  },
  'healthy of a rollout': async ({ node, another, fail, wait }) => {
    const own = service('own', { procedures: { call: procedure() } })
    const hosts = ['old', 'new'].map((release) => {
      const identity = { ...node.runtime.identity, process: release }
      return another({ release, runtime: { ...node.runtime, identity } })
    })
    for (const host of hosts) serve(host, own, { call() {} })
    const canary = rollout(node, 'own', {
      service: own,
      percents: [50, 100],
      everyMs: 500,
      healthy: fail,
    })
    for (const one of [...hosts, node]) await one.start()
    await canary.begin({ release: 'new' })
    await wait(1_000)
    const { call } = client(node, own, { timeoutMs: 3_000 })
    for (let calls = 0; calls < 80; calls++) await call()
    await wait(1_500)
    for (const host of hosts) await host.stop()
  },
  'work of a policy': ({ node, fail }) => {
    const breaker = circuitBreaker({ failureShareMax: 0.5, openMs: 100 })
    const again = retry({ attemptsMax: 2, idempotent: true })
    return policy(node, 'own', [
      again,
      hedge({ delayMs: 10 }),
      breaker,
      bulkhead({ concurrency: 1 }),
      limit,
    ]).run(fail)
  },
  fallback: ({ node, fail }) =>
    policy(node, 'own', [limit]).run(() => new Promise(() => {}), { fallback: fail }),
  'foreign policy': ({ node, fail }) => policy(node, 'own', [{ execute: fail }]).run(async () => 1),
  'lock.run': ({ node, fail }) => lock(node, 'own', ttl).run('1', fail),
  'semaphore.run': ({ node, fail }) =>
    semaphore(node, 'own', { ...ttl, permits: 2 }).run('1', fail),
  'next of a fence': ({ node, fail }) =>
    httpFence(node, 'own', ttl).handle('1', { headers: { 'fencing-token': '1' } }, fail),
  'work of a leader': async ({ node, fail, wait }) => {
    election(node, 'own', ttl).lead(fail)
    await node.start()
    await wait(500)
  },
  'change of a configuration': ({ node, fail }) =>
    configuration(node, 'own', { initial: 1 }).update(fail),
  'async change of a configuration': ({ node, fail }) =>
    configuration(node, 'own', { initial: 1 }).update(async () => fail()),
  'schema of a configuration': ({ node, fail }) =>
    configuration(node, 'own', { initial: 1, schema: schemaOf(fail) }).update(() => 2),
  'upgrade of a followed configuration': async ({ node, another, fail, wait }) => {
    configuration(node, 'own', { initial: 1, version: 2, upgrade: { 1: fail } })
    await node.start()
    await using old = another()
    await configuration(old, 'own', { initial: 1 }).update(() => 2)
    await wait(6_000)
  },
  'apply of a state machine': ({ node, fail }) => machine(node, fail).run(1),
  'apply of a state machine that returns a promise': ({ node, fail }) =>
    machine(node, () => Promise.resolve().then(fail)).run(1),
  'read of a state machine': ({ node, fail }) => machine(node, () => 1).read(fail),
  'async read of a state machine': ({ node, fail }) =>
    machine(node, () => 1).read(async () => fail()),
  'record of a snapshot': (fixture) => snapshots(fixture, { record: fixture.fail }),
  'receive of a snapshot': (fixture) => snapshots(fixture, { receive: fixture.fail }),
  'async receive of a snapshot': (fixture) =>
    snapshots(fixture, { receive: async () => fixture.fail() }),
  'restore of a snapshot': (fixture) => snapshots(fixture, { restore: fixture.fail }),
})
