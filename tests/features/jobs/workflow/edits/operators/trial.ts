/** Runs a program while an operator gives random commands, and workers are replaced. */

import { type HoldfastNode, refuse } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { type Flow, workflow } from 'holdfast/jobs'
import { userDatabase } from '../../../../../scenarios/user-database.sim.ts'
import type { Fixture } from '../../../guarantees/virtual-time.ts'
import type { Generator } from '../programs.ts'
import { Oracle } from './oracle.ts'
import type { Program, Site, Statement } from './programs.ts'

const commandsMax = 14
const commandsByStatus = {
  parked: [
    'retry',
    'retry',
    'skip',
    'rollBack',
    'rollBack',
    'fork',
    'fork',
    'force',
    'cancel',
    'signal',
    'deploy',
  ],
  failed: ['resume', 'resume', 'fork'],
  cancelled: ['fork'],
  completed: ['fork'],
  other: [
    'signal',
    'signal',
    'signal',
    'signal',
    'fork',
    'fork',
    'deploy',
    'deploy',
    'cancel',
    'force',
  ],
}

/** @param oracle absent in the operator's process, which runs no worker. */
function define(on: HoldfastNode, program: Program, connection, release: number, oracle?: Oracle) {
  const database = sqlite(connection)
  const options = { ttlMs: 500, concurrency: oracle ? 16 : 0 }
  const sleep = (ms: number) => new Promise<void>((done) => on.runtime.timers.schedule(ms, done))

  async function perform(site: Site, flow: Flow, run: string): Promise<unknown> {
    const { kind, name, ms } = site
    const compensate = (result, { id, attempt }) =>
      oracle.onUndo({ run, name, id: result ?? id }, attempt)
    const undo = site.compensates ? { compensate } : {}
    if (kind === 'sleep') return flow.sleep(name, ms)
    if (kind === 'child') return flow.run(name, children, { name, run }, undo)
    if (kind === 'wait' || kind === 'race') {
      const payload = await (kind === 'wait'
        ? flow.waitForSignal(name, { timeoutMs: ms })
        : Promise.race([flow.waitForSignal(name), flow.sleep(`${name} limit`, ms)]))
      return oracle?.onWaitEnded(run, name, payload)
    }
    if (kind === 'added' && release % 2 === 0) return undefined
    const work = ({ id }) => {
      const failure = site.failures.shift()
      if (failure === 'throws') throw new Error('down')
      if (failure === 'refuses') return refuse('no')
      oracle.effects.push({ run, name, id })
      return id
    }
    const stepOptions = { ...undo, pivot: site.isPivot, attemptsMax: 1 }
    if (!site.isTransaction)
      return flow.step(
        name,
        (step) => (ms > 0 ? sleep(ms).then(() => work(step)) : work(step)),
        stepOptions,
      )
    const insert = (tx, step) =>
      tx.prepare('INSERT INTO effect VALUES (?)').run(step.id) && work(step)
    return flow.transaction(name, database, insert, stepOptions)
  }

  async function execute(body: readonly Statement[], flow: Flow, run: string): Promise<string> {
    for (const one of body) {
      if (one.kind === 'finally') {
        try {
          await execute(one.branches[0], flow, run)
        } finally {
          await execute(one.branches[1], flow, run)
        }
      } else if ('branches' in one) {
        const branches = one.branches.map((branch) => execute(branch, flow, run))
        if (one.kind === 'allSettled') await Promise.allSettled(branches)
        await Promise.all(branches)
      } else await perform(one, flow, run)
    }
    return flow.id
  }

  const children = workflow(on, 'child', options, ({ name, run }, flow) =>
    execute(program.sites.get(name).body, flow, run),
  )
  return {
    children,
    runs: workflow(on, 'root', options, async (hasContinued, flow) => {
      if (hasContinued || program.firstPass.length === 0)
        return execute(program.body, flow, flow.id)
      await execute(program.firstPass, flow, flow.id)
      return flow.continueAsNew(true)
    }),
  }
}

export async function runTrial(
  { node, pass, deploy }: Fixture,
  program: Program,
  random: Generator,
): Promise<Oracle> {
  const connection = userDatabase('CREATE TABLE effect (id TEXT)')
  const { runs, children } = define(node, program, connection, 0)
  const oracle = new Oracle(program, runs, children)
  const { app: withoutCode } = await deploy((on) =>
    workflow(on, 'root', { version: 2, concurrency: 0 }, () => {}),
  )
  const waits = [...program.sites.values()].filter(({ kind }) => kind === 'wait' || kind === 'race')
  let release = 0
  const startWorker = (own: number) => deploy((on) => define(on, program, connection, own, oracle))
  let worker = await startWorker(release)

  /** @returns `false`, or what the log shows of the command. */
  async function give(command: string, id: string, count: number): Promise<string | false> {
    if (command === 'deploy') {
      const how = random.pick('kill', 'stop')
      await (how === 'kill' ? worker.kill() : worker.node.stop())
      worker = await startWorker(++release)
      return how
    }
    if (command === 'signal') {
      const signal = {
        run: id,
        name: random.pick(...waits)?.name ?? 'unused',
        id: `signal${count}`,
      }
      await runs.signal(id, signal.name, signal.id)
      oracle.signals.push(signal)
      return signal.name
    }
    if (command === 'resume') return (await runs.resume(id)) === true && ''
    if (command !== 'fork')
      return (await runs[command](id, command === 'skip' ? undefined : 'a reason')) && ''
    const { steps } = await runs.find(id)
    const before = random.pick(...steps, ...steps.slice(-2), ...steps.slice(-2))?.name
    if (before === undefined) return false
    const finished = await oracle.findFinished(steps)
    const from = random.pick(runs, runs, withoutCode)
    await from.fork(id, { before, id: `fork${count}` })
    oracle.origins.set(`fork${count}`, { before: before.split(' ')[0], finished })
    return `before ${before} as fork${count}${from === runs ? '' : ' without code'}`
  }

  await runs.begin(null, { id: 'run' })
  for (let count = 0; count < commandsMax; count++) {
    await pass(random.pick(1, 30, 300, 700, 1_500))
    const id = random.pick('run', ...oracle.origins.keys())
    const { status } = await runs.find(id)
    const command = random.pick<string>(...(commandsByStatus[status] ?? commandsByStatus.other))
    const detail = await give(command, id, count).catch((error): false => {
      if (error.outcome !== 'invalid' && error.code !== 'not-running') throw error
      return false
    })
    if (detail !== false) oracle.commands.push({ command, run: id, detail })
  }
  for (
    let seconds = 0;
    seconds < 30 && (seconds < 1 || (await oracle.findBusy()).length > 0);
    seconds++
  )
    await pass(1_000)
  worker.kill()
  await oracle.checkEnd()
  for (const { id } of connection
    .prepare('SELECT id FROM effect GROUP BY id HAVING count(*) > 1')
    .all())
    oracle.violations.push({ rule: 'repeat', text: `${id} has committed twice` })
  return oracle
}
