/**
 * The definitions this process knows, by name and version. During a rolling deploy two versions live side
 * by side, and each instance ends on the one it began with.
 */
import { InvalidArgumentError } from '../../errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { Decision } from '../../primitives/decision/types.ts'
import { letterOf, type PlannedStep, type SagaPlan } from './definition.ts'
import type { Parked, ResultReader, SagaState } from './state.ts'
import { isCommitted, mayHaveEffect, resumed, withDoubts } from './transitions.ts'

const kindsShownMax = 100

type Progress = Pick<Decision<unknown, unknown>, 'requests'> & { readonly outcome?: unknown }
type Change = Pick<Parked, 'step' | 'reason'>

export interface Fit {
  readonly plan: SagaPlan
  /** The definition differs from the one that the instance began with, so the plan must not run it. */
  readonly change?: Change
}

export interface Definitions {
  /** @throws {InvalidArgumentError} this version is there already. */
  add(plan: SagaPlan): void
  /** @throws {InvalidArgumentError} nothing of this name is registered. */
  newest(name: string): SagaPlan
  /** `undefined`: this process lacks the version that the instance began with. */
  fitOf(state: SagaState | null, record: Progress): Fit | undefined
  readerOf(state: SagaState | null): ResultReader
  /** Records the due instances that this process could not run in the last poll. */
  passedOver(instances: readonly { readonly state: SagaState }[]): void
  /** Counts those instances by `name@version`. */
  unclaimable(): Readonly<Record<string, number>>
}

export function definitions(observer: Observer): Definitions {
  const plans = new Map<string, SagaPlan>()
  const newest = new Map<string, SagaPlan>()
  let lacking: Record<string, number> = {}

  return {
    add(plan) {
      const tag = tagOf(plan.name, plan.version)
      if (plans.has(tag)) throw new InvalidArgumentError(`saga ${tag} is defined twice`)
      plans.set(tag, plan)
      const current = newest.get(plan.name)
      if (current === undefined || current.version < plan.version) newest.set(plan.name, plan)
    },
    newest(name) {
      const plan = newest.get(name)
      if (plan === undefined) throw new InvalidArgumentError(`saga "${name}" is not defined`)
      return plan
    },
    fitOf(state, { requests, outcome }) {
      if (state?.format !== 1) return undefined
      const plan = plans.get(tagOf(state.saga, state.version))
      if (plan === undefined) return undefined
      const change = outcome === undefined ? changeOf(plan, state) : undefined
      if (change === undefined) return { plan }
      const isUnwanted = state.direction === 'back' || requests.some(({ id }) => id === 'cancel')
      const rollback = isUnwanted ? rollbackPlan(plan, state) : undefined
      return rollback === undefined ? { plan, change } : { plan: rollback }
    },
    readerOf: (state) =>
      resultReader(
        state ? (plans.get(tagOf(state.saga, state.version)) ?? newest.get(state.saga)) : undefined,
      ),
    passedOver(instances) {
      const counted: Record<string, number> = {}
      for (const { state } of instances) {
        const tag = tagOf(state.saga, state.version)
        if (!(tag in counted) && Object.keys(counted).length >= kindsShownMax) continue
        counted[tag] = (counted[tag] ?? 0) + 1
      }
      for (const [tag, waiting] of Object.entries(counted)) {
        if (tag in lacking) continue
        observer.event('sagaUnclaimable', { definition: tag, waiting })
        observer.count('sagasUnclaimable', { definition: tag }, waiting)
      }
      lacking = counted
    },
    unclaimable: () => lacking,
  }
}

function tagOf(name: string, version: number): string {
  return `${name}@${version}`
}

/** An instance whose definition has changed is claimed once, to record that it is blocked. */
export function isClaimable(fit: Fit | undefined, state: SagaState, epoch: number): boolean {
  return fit !== undefined && (fit.change === undefined || state.blocked?.epoch !== epoch)
}

/** Looks steps up by name, because the plan may be of another version. */
export function resultReader(plan: SagaPlan | undefined): ResultReader {
  return (stored, name) => {
    const values = plan?.steps.find((step) => step.name === name)?.resultValues ?? plan?.inputValues
    return values === undefined ? JSON.parse(JSON.stringify(stored)) : values.decode(stored)
  }
}

/**
 * Whether a cancellation would roll the saga back.
 * @param plan the plan of its version, if this process has it.
 */
export function isCancellable(plan: SagaPlan | undefined, state: SagaState): boolean {
  if (plan !== undefined && changeOf(plan, state) !== undefined) {
    return rollbackPlan(plan, state) !== undefined
  }
  const shape = state.shape ?? plan?.shape ?? ''
  return state.direction === 'back' || !isCommitted({ shape }, withDoubts(state))
}

/** A compensation that was added is no change: it can only help. */
function changeOf(plan: SagaPlan, { steps, shape = plan.shape }: SagaState): Change | undefined {
  const changed = (step: string | undefined, what: string): Change => ({
    step: step ?? '',
    reason: `the definition of version ${plan.version} has changed: ${what}. Deploy the original steps under this version and the new ones under a higher one, or cancel or force the saga`,
  })
  for (let index = 0; index < Math.max(steps.length, plan.steps.length); index += 1) {
    const [was, is] = [steps[index]?.name, plan.steps[index]?.name]
    if (was === is) continue
    const shown = (name: string | undefined): string =>
      name === undefined ? 'absent' : `"${name}"`
    return changed(was ?? is, `step ${index + 1} was ${shown(was)} and is ${shown(is)}`)
  }
  if (shape === plan.shape) return undefined
  const [was, is] = [shape.indexOf('p'), plan.shape.indexOf('p')]
  if (was !== is) return changed(steps[was === -1 ? is : was]?.name, 'the pivot has moved')
  const bare = steps.find((_, index) => shape[index] === 'c' && plan.shape[index] !== 'c')
  return bare && changed(bare.name, `step "${bare.name}" has lost its compensation`)
}

/**
 * Builds a rollback-only plan from the stored steps and the current compensations with the same names.
 * @returns `undefined` if the saga is past its pivot, or a needed compensation is gone.
 */
function rollbackPlan(plan: SagaPlan, stored: SagaState): SagaPlan | undefined {
  const [first] = plan.steps
  if (first === undefined) return undefined
  const named = stored.steps.map(({ name }) => plan.steps.find((step) => step.name === name))
  const shape = stored.shape ?? named.map((step) => (step ? letterOf(step) : 'c')).join('')
  const steps = stored.steps.map(({ name }, index): PlannedStep => {
    const gone = { ...first, name, compensate: undefined, resultValues: plan.inputValues }
    const kind =
      shape[index] === 'p' ? 'pivot' : shape[index] === 'r' ? 'retriable' : 'compensatable'
    return { ...(named[index] ?? gone), kind }
  })
  const rollback = { ...plan, steps, shape }
  const state = resumed(rollback, stored, 0)
  if (state.direction === 'forward' && isCommitted(rollback, state)) return undefined
  const isLacking = state.steps.some(
    (step, index) => shape[index] === 'c' && mayHaveEffect(step) && !steps[index]?.compensate,
  )
  return isLacking ? undefined : rollback
}
