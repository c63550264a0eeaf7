/**
 * An operator's everyday mistakes and chores, on a state machine and on the cluster driver, through the public API: folders
 * are wiped, members move, and one is replaced. Every process that runs keeps adding to one counter.
 *
 * The checkers:
 *   second-group  A value of the counter is given out twice.
 *   not-told      A member that has lost its folder is not stopped with an error that says so.
 *   unsafe-change A change that leaves no live majority is carried out.
 *   progress      The members that should work do not.
 */
import { raft, stateMachine } from '../../../src/api/coordination.ts'
import { cluster, clusterMember, clusterOperator } from '../../../src/api/drivers/cluster.ts'
import { errorMessage } from '../../../src/core/errors/describe-error.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { Process } from '../../../src/testing/simulator/world.ts'
import type { Scenario, World } from '../../../src/testing/world.ts'

interface Setup {
  readonly name: string
  readonly founders: readonly string[]
  readonly folder: string
  /** The present addresses. A restart is given those of the first start, except for its own. */
  readonly addresses: Readonly<Record<string, string>>
}

interface Member {
  add(): Promise<number>
  change(before: readonly string[], after: readonly string[]): Promise<void>
  readonly stopped: Promise<unknown>
}

export type Program = (world: World, runtime: Runtime, setup: Setup) => Promise<Member>

export const onStateMachine: Program = async (world, runtime, { name, founders, folder }) => {
  const node = world.node(runtime, { process: name })
  const total = stateMachine(node, 'total', {
    protocol: raft({ members: founders, folder, timeoutMs: 5_000 }),
    initial: { total: 0 },
    apply: (state, _: 'add') => ++state.total,
  })
  await node.start()
  const { signal } = total
  return {
    add: () => total.run('add'),
    change: (_, after) => total.changeMembers(after),
    stopped: new Promise((resolve) => {
      if (signal.aborted) resolve(signal.reason)
      signal.addEventListener('abort', () => resolve(signal.reason))
    }),
  }
}

export const onCluster: Program = async (world, runtime, { name, founders, folder, addresses }) => {
  const secret = 's'.repeat(32)
  const listen = addresses[name] as string
  const peers = Object.fromEntries(founders.map((id) => [id, `${id}:4100`]))
  const member = await clusterMember(runtime, {
    id: name,
    listen,
    folder,
    secret,
    electionMs: 500,
    ...(founders.includes(name) && { peers }),
  })
  const access = { members: [listen], secret }
  const node = world.node(runtime, { otherwise: cluster({ ...access, callTimeoutMs: 3_000 }) })
  const operator = clusterOperator(runtime, access)
  return {
    add: async () => Number(await (await node.port('records')).add('s', 'total', { by: 1 })),
    async change(before, after) {
      for (const id of after)
        if (!before.includes(id)) await operator.addLearner(id, addresses[id] as string)
      await operator.replace(after, [])
    },
    stopped: member.stopped.then((reason) => ('error' in reason ? reason.error : reason.kind)),
  }
}

class Operator {
  private readonly world: World
  private readonly runtime: Runtime
  private readonly program: Program
  private readonly addresses = Object.fromEntries([...'abcd'].map((id) => [id, `${id}:4100`]))
  private readonly processes = new Map<string, Process>()
  private readonly members = new Map<string, Member>()
  private readonly wiped = new Set<string>()
  private readonly told = new Set<string>()
  private readonly working = new Set<string>()
  private readonly values = new Set<number>()
  private founders: readonly string[] = []

  constructor(world: World, runtime: Runtime, program: Program) {
    this.world = world
    this.runtime = runtime
    this.program = program
  }

  async found(names: string): Promise<void> {
    this.founders = [...names]
    this.start(names)
    await this.expectWorking(names)
  }

  start(names: string): void {
    for (const name of names) {
      const known = this.processes.get(name)
      const main = (runtime: Runtime) => this.live(runtime, name)
      this.processes.set(name, known ?? this.world.machine(name).process('node', main))
      known?.restart()
    }
  }

  kill(names: string): void {
    for (const name of names) {
      this.processes.get(name)?.kill()
      this.members.delete(name)
    }
  }

  wipe(names: string): void {
    this.kill(names)
    for (const name of names) this.wiped.add(name)
  }

  move(name: string): void {
    this.kill(name)
    this.addresses[name] = `${name}:4200`
  }

  async change(through: string, before: string, after: string): Promise<void> {
    await this.until('progress', `${after} do not run`, () =>
      [...after].every((name) => this.members.has(name) || !this.processes.get(name)?.alive),
    )
    await this.members.get(through)?.change([...before], [...after])
  }

  /** For between half of the time and all of it. */
  rest(ms: number): Promise<void> {
    return sleep(this.runtime.timers, (ms * (1 + this.runtime.random.fraction('rest'))) / 2)
  }

  expectWorking(names: string): Promise<void> {
    this.working.clear()
    const allWork = () => [...names].every((name) => this.working.has(name))
    return this.until('progress', `not all of ${names} can write`, allWork)
  }

  expectTold(names: string): Promise<void> {
    const allKnow = () => [...names].every((name) => this.told.has(name))
    return this.until('not-told', `not all of ${names} know that their folder is lost`, allKnow)
  }

  private async until(checker: string, failure: string, holds: () => boolean): Promise<void> {
    const untilMs = this.world.nowMs() + 40_000
    while (!holds() && this.world.nowMs() < untilMs) await sleep(this.runtime.timers, 100)
    if (!holds()) this.world.fail(checker, failure)
  }

  private async live(runtime: Runtime, name: string): Promise<void> {
    const { world, founders, addresses } = this
    const folder = this.wiped.has(name) ? '/empty' : '/data'
    const ended = (reason: unknown): void => {
      if (/another folder/.test(errorMessage(reason))) this.told.add(name)
    }
    const member = await this.program(world, runtime, { name, founders, folder, addresses }).catch(
      ended,
    )
    // It stays, so that the operator can start it again.
    if (!member) return sleep(runtime.timers, 3_600_000)
    this.members.set(name, member)
    void member.stopped.then(ended)
    for (;;) {
      const value = await member.add().catch(() => undefined)
      if (value !== undefined) {
        if (this.values.has(value)) world.fail('second-group', `${name} got ${value} once more`)
        this.values.add(value)
        this.working.add(name)
      }
      await sleep(runtime.timers, 400)
    }
  }
}

const stories = {
  async 'the founder of a grown group is wiped'(operator: Operator): Promise<void> {
    await operator.found('a')
    operator.start('bc')
    await operator.change('a', 'a', 'abc')
    await operator.expectWorking('abc')
    operator.wipe('a')
    await operator.rest(6_000)
    operator.start('a')
    await operator.expectTold('a')
    // It still knows when nobody is there to tell it.
    operator.kill('abc')
    await operator.rest(24_000)
    operator.start('a')
    await operator.rest(8_000)
    operator.start('bc')
    await operator.expectWorking('bc')
  },

  async 'two are wiped while the third is down'(operator: Operator): Promise<void> {
    await operator.found('abc')
    operator.kill('c')
    operator.wipe('ab')
    operator.start('ab')
    await operator.rest(16_000)
    operator.start('c')
    await operator.expectTold('ab')
  },

  async 'all move, one after the other'(operator: Operator): Promise<void> {
    await operator.found('abc')
    for (const name of 'abc') {
      operator.move(name)
      await operator.rest(1_000)
      operator.start(name)
      await operator.expectWorking('abc')
    }
  },

  async 'a dead member is replaced'(operator: Operator, world: World): Promise<void> {
    await operator.found('abc')
    operator.kill('c')
    const refusal = await operator.change('a', 'abc', 'ac').then(() => 'none', errorMessage)
    if (!/no live majority|c must be running/.test(refusal))
      world.fail('unsafe-change', `the refusal to remove b: ${refusal}`)
    await operator.expectWorking('ab')
    operator.start('d')
    await operator.change('a', 'abc', 'abd')
    operator.kill('b')
    await operator.expectWorking('ad')
  },
}

export const storyNames = Object.keys(stories) as (keyof typeof stories)[]

export function operationsScenario(program: Program, story: keyof typeof stories): Scenario {
  return (world) => {
    world.embedded()
    world.client('operator', async (runtime) => {
      await stories[story](new Operator(world, runtime, program), world)
      world.reached('the end')
    })
  }
}
