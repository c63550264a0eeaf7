/** Runs a program as a workflow function, and logs what the function and its steps see. */
import { isRefusal, refuse } from 'holdfast'
import type { Child, Flow } from 'holdfast/jobs'
import type { Call, Program, Statement } from './programs.ts'

/** One call, as one execution of the function made it. */
export interface Made {
  /** The site and the iterations of the loops around it. The result of a step or child is its `id`. */
  readonly id: string
  readonly kind: Call['kind'] | 'value' | 'race'
  /** Kind, name and number, as `find` shows them. */
  readonly label: string
  /** The calls that the function had awaited before. */
  readonly after: readonly Made[]
  readonly compensates: boolean
  result?: string
  isAborted?: boolean
}

export interface Execution {
  readonly calls: Made[]
  /** Set when the function reaches the edit. */
  edit?: { readonly after: readonly Made[]; readonly isPatched: boolean }
}

export interface Host {
  readonly child: Child<{ id: string; ms: number }, string>
  onExecution(execution: Execution): void
  /** The function has made a call or got a result. */
  onProgress(): void
  work(made: Made, ms: number): Promise<void>
  undo(made: Made, result: string | undefined): Promise<void>
  sendSignal(made: Made, name: string, afterMs: number): void
}

/** The calls of one branch of the function, which follow each other. */
interface Branch {
  readonly iterations: string
  readonly awaited: Made[]
}

export const noMessage = 'no message'

export async function interpret(program: Program, isEdited: boolean, host: Host, flow: Flow) {
  const execution: Execution = { calls: [] }
  const numbers = new Map<string, number>()
  host.onExecution(execution)

  function make(branch: Branch, kind: Made['kind'], name: string, site: number, undoes = false) {
    const named = `${kind} ${name}`
    numbers.set(named, (numbers.get(named) ?? 0) + 1)
    const made: Made = {
      id: `${site}${branch.iterations}`,
      kind,
      label: `${named} #${numbers.get(named)}`,
      after: [...branch.awaited],
      compensates: undoes,
    }
    execution.calls.push(made)
    return made
  }

  async function resultOf(call: Call, made: Made, options: object): Promise<string> {
    const { name, ms } = call
    const compensate = (result?: string) => host.undo(made, result)
    const undoable = call.compensates ? { ...options, compensate } : options
    if (call.kind === 'child') return flow.run(name, host.child, { id: made.id, ms }, undoable)
    if (call.kind === 'sleep') return flow.sleep(name, ms, options).then(() => noMessage)
    if (call.kind === 'step') {
      const work = () => host.work(made, ms).then(() => (call.refuses ? refuse(made.id) : made.id))
      return flow.step(name, work, undoable)
    }
    // Nobody sends the signals of waits that time out.
    const signal = `${call.timesOut ? 'silent-' : ''}${name}`
    const timed = call.timesOut ? { ...options, timeoutMs: ms } : options
    if (!call.timesOut) host.sendSignal(made, signal, ms)
    if (call.kind === 'signal')
      return String((await flow.waitForSignal(signal, timed)) ?? noMessage)
    const got = await flow.waitForAny(signal, { ...timed, signals: [`${signal}-other`, signal] })
    return 'payload' in got ? String(got.payload) : noMessage
  }

  async function perform(call: Call, branch: Branch, options = {}): Promise<Made> {
    const name = `${call.timesOut ? 'silent-' : ''}${call.name}`
    const made = make(branch, call.kind, name, call.site, call.compensates && !call.refuses)
    const result = resultOf(call, made, options)
    host.onProgress()
    try {
      made.result = await result
      return made
    } catch (error) {
      if (isRefusal(error)) made.result = error.message
      made.isAborted = options.signal?.aborted
      throw error
    } finally {
      if (made.result !== undefined) branch.awaited.push(made)
      host.onProgress()
    }
  }

  const fork = (branch: Branch): Branch => ({ ...branch, awaited: [...branch.awaited] })

  async function execute(one: Statement, branch: Branch): Promise<unknown> {
    switch (one.kind) {
      case 'value': {
        const made = make(branch, 'value', one.name ?? '', one.site)
        made.result = flow.uuid(one.name)
        return branch.awaited.push(made)
      }
      case 'loop':
        await run(one.body, { ...branch, iterations: `${branch.iterations}.1` })
        return run(one.body, { ...branch, iterations: `${branch.iterations}.2` })
      case 'if': {
        const { result = '' } = await perform(one.test, branch)
        return run(Number(result.at(-1)) % 2 === 0 ? one.yes : one.no, branch)
      }
      case 'try':
        return perform(one.call, branch).catch(() => run(one.handler, branch))
      case 'all': {
        const { length } = branch.awaited
        const forks = one.branches.map(() => fork(branch))
        await Promise.all(one.branches.map((body, at) => run(body, forks[at] as Branch)))
        return branch.awaited.push(...forks.flatMap(({ awaited }) => awaited.slice(length)))
      }
      case 'race': {
        const race = make(branch, 'race', '', one.site)
        const controller = new AbortController()
        const options = one.aborts ? { signal: controller.signal } : {}
        // A loser that is not aborted may still be pending in the next iteration.
        const suffix = one.aborts ? '' : branch.iterations
        const winner = await Promise.race(
          one.calls.map((call) =>
            perform({ ...call, name: call.name + suffix }, fork(branch), options),
          ),
        )
        controller.abort()
        race.result = `won by ${winner.id}`
        return branch.awaited.push(winner)
      }
      case 'edit': {
        const isPatched = isEdited && (!program.isGuarded || flow.patched('edit'))
        execution.edit ??= { after: [...branch.awaited], isPatched }
        return run(isPatched ? one.after : one.before, branch)
      }
      default:
        return perform(one, branch)
    }
  }

  async function run(statements: readonly Statement[], branch: Branch): Promise<void> {
    for (const statement of statements) await execute(statement, branch)
  }

  await run(program.body, { iterations: '', awaited: [] })
}
