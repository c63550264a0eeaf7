/**
 * `flow.exclusive` under faults: two workers on one SQLite file are killed and paused while runs take turns with two keys, and
 * end in every way.
 *
 * The checkers:
 *   overlap      No more runs are inside a section than its key has permits, counting their compensations.
 *   order        Runs enter in the order in which they were seen in the queue.
 *   end          A run ends as its kind says.
 *   leak         When all runs have ended, no key is stored.
 *   no-progress  After healing, every run ends.
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { workflow } from '../../../src/api/jobs.ts'
import { sleep } from '../../../src/api/runtime.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import { exclusiveKeysName } from '../../../src/core/ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { getKeyStore } from '../../../src/features/jobs/workflow/exclusive/key-store.ts'
import type { Workflow } from '../../../src/features/jobs/workflow/types.ts'
import type { World } from '../../../src/testing/world.ts'

const kinds = [
  'plain',
  'refused',
  'cancelled',
  'continued',
  'forced',
  'impatient',
  'plain',
] as const
const permitsByKey = { one: 1, two: 2 } as const
const aimedKills = 8

interface Turn {
  readonly kind: (typeof kinds)[number] | 'over'
  readonly key: keyof typeof permitsByKey
}

const turns = new Map<string, Turn>(
  (['one', 'two'] as const).flatMap((key) =>
    kinds.map((kind, index) => [`${key}-${index}`, { kind, key }] as const),
  ),
)

/** Steps can run again, also late, so only the first execution of each counts. */
class Room {
  readonly entered: string[] = []
  readonly left: Set<string> = new Set()
  readonly queues: (readonly string[])[] = []
  /** Gets the process in which a run has come to the edge of a section. */
  onEdge: ((process: string) => void) | undefined
  readonly #world: World

  constructor(world: World) {
    this.#world = world
  }

  enter(id: string, key: Turn['key']): void {
    if (this.entered.includes(id) || this.left.has(id)) return
    this.entered.push(id)
    const inside = this.entered.filter((one) => one.startsWith(key) && !this.left.has(one))
    if (inside.length > permitsByKey[key]) this.#world.fail('overlap', `inside: ${inside}`)
    if (inside.length > 1) this.#world.reached('two runs shared a key')
  }

  checkOrder(): void {
    for (const queue of this.queues) {
      const order = this.entered.filter((id) => queue.includes(id))
      if (order.length > 1) this.#world.reached('several runs waited')
      if (`${order}` !== `${queue.filter((id) => order.includes(id))}`)
        this.#world.fail('order', `${queue} waited, and ${order} entered`)
    }
  }
}

function defineTurns(node: HoldfastNode, room: Room, concurrency: number): Workflow<Turn, unknown> {
  const options = { concurrency, ttlMs: 1_000 }
  return workflow(node, 'turn', options, async ({ kind, key }: Turn, flow) => {
    if (kind === 'over') return undefined
    const onEdge = (): void => room.onEdge?.(node.runtime.identity.process)
    const leave = (): void => {
      room.left.add(flow.id)
      onEdge()
    }
    // It takes longer than a handover.
    const compensate = () => sleep(node.runtime.timers, 200).then(leave)
    async function work(): Promise<unknown> {
      await flow.step('enter', () => room.enter(flow.id, key), { compensate })
      await flow.sleep('stay', kind === 'cancelled' || kind === 'forced' ? 3_600_000 : 150)
      if (kind === 'refused') return refuse('sold out')
      await flow.step('leave', leave)
      return kind === 'continued' ? flow.continueAsNew({ kind: 'over', key }) : undefined
    }
    onEdge()
    const wait = kind === 'impatient' ? { waitMs: 500 } : {}
    return flow.exclusive(key, work, { permits: permitsByKey[key], ...wait })
  })
}

/** A client can die with its machine, so each of its actions is safe to repeat. */
async function act(node: HoldfastNode, room: Room): Promise<void> {
  const { timers, random } = node.runtime
  const runs = defineTurns(node, room, 0)
  const pause = (scaleMs: number) => sleep(timers, random.fraction('client') * scaleMs)
  async function drive([id, turn]: readonly [string, Turn]): Promise<void> {
    await pause(1_500)
    await runs.begin(turn, { id })
    await pause(3_000)
    if (turn.kind === 'cancelled') await runs.cancel(id)
    if (turn.kind !== 'forced') return
    room.left.add(id)
    await runs.force(id, 'stuck')
  }
  async function watchQueue(): Promise<void> {
    await runs.stats()
    for (let count = 0; count < 20; count++) {
      await pause(400)
      const { waiters } = await getKeyStore(node).readQueue('one')
      const ids = [...waiters.values()].map(({ id }) => id)
      // A paused worker can repeat the request of a run that has had its turn.
      room.queues.push(ids.filter((id) => !room.entered.includes(id)))
    }
  }
  await Promise.all([...[...turns].map(drive), watchQueue()])
}

async function verify(world: World, node: HoldfastNode, room: Room): Promise<void> {
  const runs = defineTurns(node, room, 0)
  for (const [id, { kind }] of turns) {
    const end = await runs.wait(id)
    const isBusy = kind === 'impatient' && end.status === 'failed' && end.error.code === 'busy'
    const ends = { refused: 'failed', forced: 'failed', cancelled: 'cancelled' }
    const expected = ends[kind as keyof typeof ends] ?? 'completed'
    if (isBusy) world.reached('a wait timed out')
    else if (end.status !== expected) world.fail('end', `${id} ended as ${JSON.stringify(end)}`)
  }
  room.checkOrder()
  const store = await node.port('jobs')
  // A request that a paused worker sends after the release is found only by a check, which can be a minute away.
  for (let waitedMs = 0; ; waitedMs += 1_000) {
    const { statuses } = await store.counts(exclusiveKeysName)
    if (Object.values(statuses).every((count) => count === 0)) return
    if (waitedMs > 70_000) world.fail('leak', `keys are left: ${JSON.stringify(statuses)}`)
    await sleep(node.runtime.timers, 1_000)
  }
}

export function exclusiveScenario(world: World): void {
  const room = new Room(world)
  const machine = world.machine('host')
  const event = (name: string): void => {
    if (name === 'workflowParked' || name === 'workflowDeadlocked') world.fail('end', name)
  }
  const withNode = (use: (node: HoldfastNode) => Promise<void>) => async (runtime: Runtime) => {
    const node = world.node(runtime, { otherwise: sqlite('/turns.db'), observe: [{ event }] })
    await use(node)
    await node.stop()
  }
  async function work(node: HoldfastNode): Promise<void> {
    defineTurns(node, room, 4)
    await node.start()
    await new Promise(() => {})
  }
  const workers = ['a', 'b'].map((name) =>
    machine.process(name, withNode(work), { mayThrow: 'misfortune' }),
  )
  // Random kills seldom hit the moment between the write to a run and that to its key.
  world.client('killer', async ({ timers, random }) => {
    for (let count = 0; count < aimedKills; count++) {
      await sleep(timers, random.fraction('killer') * 400)
      const edge = new Promise<string>((resolve) => {
        room.onEdge = resolve
      })
      const name = await Promise.race([edge, sleep(timers, 500)])
      const worker = workers.find((one) => one.name.endsWith(name ?? 'a'))
      await sleep(timers, random.fraction('killer') ** 2 * 30)
      worker?.kill()
      worker?.restart()
    }
  })
  const client = withNode((node) => act(node, room))
  machine.process('client', client, { mayThrow: 'misfortune', awaited: true, protected: true })
  const check = withNode((node) => verify(world, node, room))
  world.afterHealing('no-progress', check, { machine: 'host' })
}
