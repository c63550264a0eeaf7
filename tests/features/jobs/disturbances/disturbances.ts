/**
 * The disturbances. Each one prepares the work that it aims at, and calls `disturb` with what happens until it is lifted.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Disturbance, ofType } from './history.ts'
import { within } from './processes.ts'
import { cardNumber } from './servers.ts'
import { inHistory, patienceMs, type System, stop, ttlMs } from './system.ts'
import type { Random, Request } from './workload.ts'

export interface Scene {
  readonly system: System
  readonly random: Random
  /** A gate that opens when the disturbance is lifted. Other gates of the scene have it as their prefix. */
  readonly gate: string
  /** Records the start, runs `action`, records the end, and opens the gate. */
  disturb(action: () => Promise<unknown>): Promise<void>
}

/** Longer than a lease, and than two timeouts of a statement. */
const longMs = ttlMs + 3_000

export const times = (count: number, make: () => Request): Request[] =>
  Array.from({ length: count }, make)

export async function submitUntil(
  system: System,
  type: string,
  requests: Request[],
): Promise<void> {
  system.submit(requests)
  await system.until(type, requests)
}

/** Jobs and steps that run throughout the disturbance, and so depend on their heartbeats. */
export function startBystanders({ system, gate }: Scene): Promise<void> {
  const names = ['mail', 'mail', 'charge', 'reindex', 'invoice', 'invoice']
  return submitUntil(
    system,
    'started',
    names.map((name) => system.request(name, { input: { gate } })),
  )
}

/** Jobs with one attempt that fall due during the disturbance, so that a take meets it. */
export function delayCharges({ system }: Scene): Promise<void> {
  return submitUntil(
    system,
    'begun',
    times(4, () => system.request('charge', { options: { delayMs: 700 } })),
  )
}

async function tableLock(scene: Scene): Promise<void> {
  const { system, random } = scene
  const lock = {
    blocks: random.pick(['writes', 'all'] as const),
    tables: random.pick(['jobs', 'all'] as const),
  }
  await delayCharges(scene)
  await scene.disturb(async () => {
    const release = await system.server.lockTables(lock)
    await sleep(longMs + random.between(0, 4_000))
    await release()
  })
}

async function userTransactions(scene: Scene): Promise<void> {
  const { system, gate } = scene
  const { request, server, web } = system
  const locked = (name: string, fields: Partial<Request>) =>
    request(name, { role: 'locked', ...fields })
  const transaction = { end: 'commit', gate } as const
  const debounced = (key: string) => ({ debounce: { key: `${gate}-${key}`, delayMs: 3_000 } })
  // The first ends while its row is locked, the second needs heartbeats, and the third falls due.
  const rows = [
    locked('mail', { input: { gate: `${gate}-locked` } }),
    locked('invoice', { input: { gate } }),
    locked('mail', { options: { delayMs: 3_000 } }),
  ]
  const repeatedId = locked('invoice', { input: { gate } })
  const repeatedKey = locked('reindex', { options: debounced('old') })
  const uncommitted = [
    locked('mail', { transaction }),
    locked('reindex', { transaction, options: debounced('new') }),
    request('mail', { role: 'rolled-back', transaction: { end: 'rollback', gate } }),
  ]
  await startBystanders(scene)
  await submitUntil(system, 'started', [...rows.slice(0, 2), repeatedId])
  await submitUntil(system, 'begun', [...rows.slice(2), repeatedKey])
  await scene.disturb(async () => {
    const release = await server.lockJobs?.(rows.map(({ id }) => id))
    system.submit(uncommitted)
    for (const one of [repeatedId, repeatedKey])
      web.call('beginOnce', { ...one, transaction }).catch(inHistory)
    await system.until('transaction-open', [...uncommitted, repeatedId, repeatedKey])
    system.deployment.open(`${gate}-locked`)

    // Every process keeps making calls that have to wait for those transactions.
    const repeats = [...uncommitted.slice(0, 2), repeatedId, repeatedKey, ...rows]
    let count = 0
    const repeating = setInterval(() => {
      const repeat = { ...repeats[count++ % repeats.length], transaction: undefined }
      for (const one of [web, ...system.allWorkers()])
        one.call('beginOnce', repeat).catch(inHistory)
    }, 400)
    try {
      await sleep(longMs - 3_000)
      await Promise.all([system.probe(), sleep(3_000)])
    } finally {
      clearInterval(repeating)
    }
    await release?.()
  })
}

async function killedConnections(scene: Scene): Promise<void> {
  const { system, random } = scene
  await startBystanders(scene)
  await delayCharges(scene)
  await scene.disturb(async () => {
    // The server executes these statements, and the workers never get the replies.
    system.network.hold('replies')
    await sleep(1_200)
    system.network.reset()
    system.network.heal()
    for (let kills = random.between(2, 3); kills > 0; kills--) {
      system.submit(system.mix())
      await sleep(random.between(0, 300))
      await system.server.killConnections()
    }
  })
}

async function refusedValues(scene: Scene): Promise<void> {
  const { system, random } = scene
  const { request } = system
  const { reason } = cardNumber
  const input = { hasRefusedResult: true } as const
  const results = ['mail', 'export', 'invoice'].map((name) =>
    request(name, { role: 'refused-result', reason, input }),
  )
  const inputs = ['mail', 'invoice'].map((name) => request(name, { role: 'refused-input', reason }))
  await startBystanders(scene)
  await scene.disturb(async () => {
    system.submit(random.shuffled([...results, ...inputs, ...system.mix()]))
    await system.until('finished', results)
    await system.probe()
  })
}

async function poisonJob(scene: Scene): Promise<void> {
  const { system, gate } = scene
  const { request, history, deployment } = system
  const neighbour = (name: string) => () =>
    request(name, { role: 'neighbour', input: { gate: `${gate}-crashed` } })
  const poison = request('thumbnail', {
    role: 'poison',
    input: { isPoison: true, gate: `${gate}-full` },
  })
  const exits = () => ofType(history.read(), 'exited').length
  await scene.disturb(async () => {
    // They fill all slots of both workers, so the poison job has neighbours of its own name and of another.
    await submitUntil(system, 'started', [
      poison,
      ...times(7, neighbour('thumbnail')),
      ...times(4, neighbour('preview')),
    ])
    const before = exits()
    deployment.open(`${gate}-full`)
    await within(patienceMs, () => exits() > before)
    deployment.open(`${gate}-crashed`)
    await system.until('ended', [poison])
    await within(patienceMs, () => system.workers.size === 2)
  })
}

async function busyEventLoop(scene: Scene): Promise<void> {
  const { system, random } = scene
  const sliceMs = random.between(110, 150)
  await startBystanders(scene)
  await scene.disturb(async () => {
    for (const worker of system.allWorkers()) worker.call('block', sliceMs).catch(inHistory)
    await system.probe()
    await Promise.all(system.allWorkers().map((worker) => worker.call('unblock')))
  })
}

/** Replaces one worker after the other. `meanwhile` runs while a worker and its replacement are both up. */
export async function replaceWorkers(
  system: System,
  meanwhile: () => Promise<unknown>,
): Promise<void> {
  for (const worker of [...system.workers]) {
    await system.startWorker()
    await meanwhile()
    await stop(worker)
  }
}

async function rollingDeploy(scene: Scene): Promise<void> {
  const { system, random } = scene
  await startBystanders(scene)
  await scene.disturb(async () => {
    await replaceWorkers(system, () => sleep(random.between(1_000, 3_000)))
    await system.probe()
  })
}

export type Disturbances = Partial<Record<Disturbance, (scene: Scene) => Promise<void>>>

export const disturbances: Disturbances = {
  'table-lock': tableLock,
  'user-transactions': userTransactions,
  'killed-connections': killedConnections,
  'refused-values': refusedValues,
  'poison-job': poisonJob,
  'busy-event-loop': busyEventLoop,
  'rolling-deploy': rollingDeploy,
}
