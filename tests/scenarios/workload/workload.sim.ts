/**
 * Workloads under faults: three agents, one of them the scheduler, are killed, paused and cut off. Their copies work off a
 * queue while the number of copies changes, and a fenced singleton gets a new release.
 *
 * The checkers:
 *   two-at-once    The singleton never runs twice.
 *   overcommitted  The plan reserves no more than an agent offers.
 *   effects        Each task has taken effect, and only once.
 *   no-progress    After healing exactly the wanted copies run.
 */
import { agent, workload } from '../../../src/api/compute.ts'
import { queue } from '../../../src/api/messaging.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { readStatus } from '../../../src/features/workloads/workload/status.ts'
import type { World } from '../../../src/testing/world.ts'
import {
  type Behaviour,
  type ModelledProcess,
  type ProcessModel,
  processModel,
} from './process-model.sim.ts'

const tasks = 20
const needs = { cpu: 1 }

export function workloadScenario(): (world: World) => void {
  return (world) => {
    world.embedded()
    const models: ProcessModel[] = []
    const running = (word: string) =>
      models
        .flatMap(({ alive }) => [...alive.keys()])
        .filter(({ program }) => program.command.includes(word))
    let starts = 0
    function launch(process: ModelledProcess): Behaviour {
      if (!process.program.fence) return worker(world, process, `copy-${++starts}`)
      const [other] = running('singleton')
      if (other) world.fail('two-at-once', `on ${other.machine} and ${process.machine}`)
      return { terminated() {} }
    }
    world.client('owner', (runtime) => owner(world, world.node(runtime)))
    for (const name of ['a', 'b', 'c']) machineWithAgent(world, name, models, launch)
    world.afterHealing('no-progress', async (runtime) => {
      const node = world.node(runtime)
      const work = queue(node, 'tasks')
      for (let stableRounds = 0; stableRounds < 3; await sleep(runtime.timers, 500)) {
        const { waiting, inFlight } = await patiently(runtime, work.stats)
        const isDone = waiting + inFlight === 0 && running('worker').length === 2
        stableRounds = isDone && running('second').length === 1 ? stableRounds + 1 : 0
      }
      const effects = await patiently(runtime, async () =>
        (await node.port('records')).list('effects', { limit: 100 }),
      )
      const counts = effects.map(({ value }) => value).join('')
      if (counts !== '1'.repeat(tasks))
        world.fail('effects', `the tasks took effect ${counts} times`)
    })
  }
}

function machineWithAgent(
  world: World,
  name: string,
  models: ProcessModel[],
  launch: (process: ModelledProcess) => Behaviour,
): void {
  const machine = world.machine(name)
  let model: ProcessModel | undefined
  let wasScheduler = false
  function event(what: string, fields: Readonly<Record<string, unknown>> = {}): void {
    if (what === 'copyLost') world.reached(`a ${fields.name} was placed again`)
    if (fields.name === 'workload-scheduler/plan') wasScheduler = what === 'leaseAcquired'
  }
  async function main(runtime: Runtime): Promise<void> {
    if (wasScheduler) world.reached('the scheduler died')
    wasScheduler = false
    model?.enforce(0, false)
    model = processModel(runtime, name, launch)
    models.push(model)
    const node = world.node(model.runtime, { observe: [{ event }] })
    agent(node, name, { allow: [['*']], offers: { cpu: 2 }, ttlMs: 2_000 })
    await node.start()
    await new Promise(() => {})
  }
  const parent = machine.process('agent', main, { mayThrow: 'misfortune' })
  // On a machine that no fault strikes: a power cut must end the modelled processes, too.
  async function watchdog({ timers }: Runtime): Promise<void> {
    for (;;) {
      await sleep(timers, 100)
      model?.enforce(model.runtime.clock.monotonicMs(), parent.alive)
    }
  }
  world.machine('owner').process(`watchdog-${name}`, watchdog, { protected: true })
}

/** A process of the world that consumes tasks, and drains on SIGTERM. */
function worker(world: World, { machine, exit }: ModelledProcess, name: string): Behaviour {
  let isTerminated = false
  async function main(runtime: Runtime): Promise<void> {
    if (isTerminated) return exit('SIGTERM')
    const node = world.node(runtime)
    queue<string>(node, 'tasks').consume(
      async (task, { id, attempt }) => {
        if (attempt > 1) world.reached('a task was delivered again')
        await (await node.port('records')).add('effects', task, { by: 1, id })
        await sleep(runtime.timers, 600)
      },
      { ttlMs: 2_000, attemptsMax: 100, concurrency: 1 },
    )
    await patiently(runtime, node.start)
    while (!isTerminated) await sleep(runtime.timers, 200)
    await node.stop()
    exit('exit 0')
  }
  const process = world.machine(machine).process(name, main, { protected: true })
  return {
    terminated() {
      isTerminated = true
    },
    ended() {
      isTerminated = true
      process.kill()
    },
  }
}

async function owner(world: World, node: HoldfastNode): Promise<void> {
  const { runtime } = node
  const workers = workload(node, 'worker', {
    command: ['worker'],
    copies: 3,
    needs,
    drainMs: 1_000,
  })
  const singleton = (release: string) =>
    workload(node, 'singleton', {
      command: ['singleton', release],
      copies: 1,
      needs,
      fence: true,
      priority: 1,
      drainMs: 500,
    })
  singleton('first')
  for (let task = 0; task < tasks; task += 1) {
    if (task === 10)
      await singleton('first')
        .stop()
        .then(() => singleton('second'))
    const { agents } = await patiently(runtime, async () => {
      await node.start()
      if (task === 5 || task === 15) await workers.scale(task === 5 ? 6 : 2)
      await queue(node, 'tasks').send(`task-${task}`, { id: `task-${task}` })
      return readStatus(node)
    })
    const full = agents.find(({ cpu }) => cpu.reserved > cpu.offered)
    if (full) world.fail('overcommitted', JSON.stringify(full))
    await sleep(runtime.timers, 500)
  }
}

async function patiently<Value>(
  { timers }: Runtime,
  attempt: () => Promise<Value>,
): Promise<Value> {
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if (outcomeOf(error) === 'invalid') throw error
      await sleep(timers, 200)
    }
  }
}
