/** Checks the rules of repairs, from what steps have done and what `find` shows. */
import type { Workflow, WorkflowCall } from 'holdfast/jobs'
import type { Program, Site } from './programs.ts'

/** A step, compensation or signal. `run` is the top-level run, also for the step of a child. */
interface Action {
  readonly run: string
  readonly name: string
  readonly id: string
}

export class Oracle {
  readonly effects: Action[] = []
  readonly undos: Action[] = []
  readonly signals: Action[] = []
  readonly commands: { command: string; run: string; detail: string }[] = []
  /** For each fork: its call, and the ids of the steps that its original had finished. */
  readonly origins = new Map<string, { before: string; finished: unknown[] }>()
  readonly violations: { rule: 'repeat' | 'compensation' | 'signal' | 'progress'; text: string }[] =
    []
  readonly #received = new Map<string, unknown>()
  readonly #program: Program
  readonly #runs: Workflow<unknown, unknown>
  readonly #children: Workflow<unknown, unknown>

  constructor(program: Program, runs, children) {
    this.#program = program
    this.#runs = runs
    this.#children = children
  }

  onWaitEnded(run: string, name: string, payload: unknown): void {
    this.#received.set(`${run} ${name}`, payload)
  }

  async onUndo(undo: Action, attempt: number): Promise<void> {
    // After a kill, the same run makes another attempt.
    if (this.undos.some(({ id, run }) => id === undo.id && (run !== undo.run || attempt === 1)))
      this.violations.push({ rule: 'compensation', text: `${undo.id} is compensated twice` })
    this.undos.push(undo)
    this.#checkUnused(undo, await this.#findAll())
  }

  async findFinished(steps: readonly WorkflowCall[]): Promise<unknown[]> {
    const ids = steps.map(({ result }) => result)
    for (const { child } of steps)
      if (child)
        ids.push(...(await this.findFinished((await this.#children.find(child.id))?.steps ?? [])))
    return ids
  }

  async findBusy() {
    return (await this.#findAll()).filter(({ status }) => status.endsWith('ing'))
  }

  async checkEnd(): Promise<void> {
    const runs = await this.#findAll()
    for (const undo of this.undos) this.#checkUnused(undo, runs)
    for (const [at, effect] of this.effects.entries()) {
      const first = this.effects.slice(0, at).find((one) => this.#isForbiddenRepeat(one, effect))
      if (first) this.violations.push({ rule: 'repeat', text: `${effect.id} repeats ${first.id}` })
    }
    for (const { run, name, id } of this.signals) {
      const { signals, steps } = runs.find((one) => one.id === run)
      const listed = signals.filter(({ payload }) => payload === id).length
      // A run can end between storing the result of a wait and delivering it.
      const count = this.#received.has(`${run} ${name}`)
        ? listed + Number(this.#received.get(`${run} ${name}`) === id)
        : listed || steps.filter(({ result }) => result === id).length
      if (count !== 1)
        this.violations.push({
          rule: 'signal',
          text: `${id} to ${name} of ${run} is read or listed ${count} times`,
        })
    }
    const isEdited = [...this.#program.sites.values()].some(({ kind }) => kind === 'added')
    for (const { id, status, parked } of runs) {
      if (status.endsWith('ing') || (parked?.cause === 'code' && !isEdited))
        this.violations.push({ rule: 'progress', text: `${id} stays ${parked?.reason ?? status}` })
    }
    if (this.#wasGiven('force') || this.#wasGiven('skip')) return
    // A run that has continued as new no longer lists the steps of its first pass, but still relies on them.
    const second = this.#program.body[0] as Site
    const hasContinued = runs.some(({ continuations }) => continuations > 0)
    for (const { id, name } of this.effects) {
      if (hasContinued && second.after.includes(name)) continue
      const users = runs.filter(({ steps }) => steps.some(({ result }) => result === id))
      const isGivenUp =
        users.length > 0 &&
        users.every(({ status }) => status === 'failed' || status === 'cancelled')
      if (
        isGivenUp &&
        this.#program.sites.get(name).compensates &&
        !this.undos.some((undo) => undo.id === id)
      )
        this.violations.push({ rule: 'progress', text: `${id} is never compensated` })
    }
  }

  #findAll() {
    return Promise.all(['run', ...this.origins.keys()].map((id) => this.#runs.find(id)))
  }

  #wasGiven(name: string, id?: string): boolean {
    return this.commands.some(({ command, run }) => command === name && run === (id ?? run))
  }

  #checkUnused(undo: Action, runs): void {
    for (const { id, status, failure, steps } of runs) {
      const hasStopped =
        ['failed', 'cancelled', 'compensating'].includes(status) ||
        failure ||
        (status !== 'completed' && this.#wasGiven('cancel', id))
      if (!hasStopped && steps.some(({ result }) => result === undo.id))
        this.violations.push({
          rule: 'compensation',
          text: `${undo.id} is compensated, but ${id} is ${status}`,
        })
    }
  }

  #isForbiddenRepeat(first: Action, again: Action): boolean {
    if (first.name !== again.name || first.id === again.id) return false
    const { sites } = this.#program
    const path = [...sites.get(first.name).parents, first.name]
    const isUndone = this.undos.some(
      ({ id, name }) => id === first.id || path.slice(0, -1).includes(name),
    )
    if (isUndone) return false
    if (first.run === again.run) return true
    const { before, finished = [] } = this.origins.get(again.run) ?? {}
    // A fork repeats a step whose compensation is due, and `force` can then prevent that compensation.
    if (sites.get(path[0]).compensates && this.#wasGiven('force')) return false
    return finished.includes(first.id) && ![path[0], ...sites.get(path[0]).after].includes(before)
  }
}
