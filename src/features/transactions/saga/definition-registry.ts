/**
 * The definitions this process knows, by name and version. During a rolling deploy two versions live side
 * by side, and each instance ends on the one it began with.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { Observer } from '../../../core/observability/observer.ts'
import type { Decision } from '../../../core/primitives/decision/types.ts'
import { restoreEmbedded } from '../../../core/values/json/embedded.ts'
import { type PlannedStep, type SagaPlan, shapeLetter } from './definition.ts'
import type { ParkedInfo, ResultReader, SagaState, StepState } from './state.ts'
import {
  isPastPivot,
  markUnknownOutcomes,
  mayHaveEffect,
  resumeAfterTakeover,
} from './transitions.ts'

const kindsShownMax = 100

type Progress = Pick<Decision<unknown, unknown>, 'requests'> & { readonly outcome?: unknown }
type Change = Pick<ParkedInfo, 'step' | 'reason'>

export interface PlanMatch {
  readonly plan: SagaPlan
  /** The definition differs from the one that the instance began with, so the plan must not run it. */
  readonly change?: Change
}

export interface DefinitionRegistry {
  /** @throws {InvalidArgumentError} this version is there already. */
  add(plan: SagaPlan): void
  /** @throws {InvalidArgumentError} nothing of this name is registered. */
  newest(name: string): SagaPlan
  /** `undefined`: this process lacks the version that the instance began with. */
  matchPlan(state: SagaState | null, record: Progress): PlanMatch | undefined
  readerOf(state: SagaState | null): ResultReader
  /** Records the due instances that this process could not run in the last poll. */
  reportUnclaimable(instances: readonly { readonly state: SagaState }[]): void
  /** Counts those instances by `name@version`. */
  unclaimable(): Readonly<Record<string, number>>
}

export function createDefinitionRegistry(observer: Observer, replaces = false): DefinitionRegistry {
  const plans = new Map<string, SagaPlan>()
  const newest = new Map<string, SagaPlan>()
  let unclaimableCounts: Record<string, number> = {}

  return {
    add(plan) {
      const tag = tagOf(plan.name, plan.version)
      if (plans.has(tag) && !replaces)
        throw new InvalidArgumentError(`saga ${tag} is defined twice`)
      plans.set(tag, plan)
      const current = newest.get(plan.name)
      if (current === undefined || current.version <= plan.version) newest.set(plan.name, plan)
    },
    newest(name) {
      const plan = newest.get(name)
      if (plan === undefined) throw new InvalidArgumentError(`saga "${name}" is not defined`)
      return plan
    },
    matchPlan(state, { requests, outcome }) {
      if (state?.format !== 1 && state?.format !== 2) return undefined
      const plan = plans.get(tagOf(state.saga, state.version))
      if (plan === undefined) return undefined
      const change = outcome === undefined ? findChange(plan, state) : undefined
      if (change === undefined) return { plan }
      const shouldRollBack =
        state.direction === 'back' || requests.some(({ id }) => id === 'cancel')
      const rollback = shouldRollBack ? rollbackPlan(plan, state) : undefined
      return rollback === undefined ? { plan, change } : { plan: rollback }
    },
    readerOf: (state) =>
      resultReader(
        state ? (plans.get(tagOf(state.saga, state.version)) ?? newest.get(state.saga)) : undefined,
      ),
    reportUnclaimable(instances) {
      const counts: Record<string, number> = {}
      for (const { state } of instances) {
        const tag = tagOf(state.saga, state.version)
        if (!(tag in counts) && Object.keys(counts).length >= kindsShownMax) continue
        counts[tag] = (counts[tag] ?? 0) + 1
      }
      for (const [tag, waiting] of Object.entries(counts)) {
        if (tag in unclaimableCounts) continue
        observer.event('sagaUnclaimable', { definition: tag, waiting })
        observer.count('sagasUnclaimable', { definition: tag }, waiting)
      }
      unclaimableCounts = counts
    },
    unclaimable: () => unclaimableCounts,
  }
}

function tagOf(name: string, version: number): string {
  return `${name}@${version}`
}

/** An instance whose definition has changed is claimed once, to record that it is blocked. */
export function isClaimable(
  match: PlanMatch | undefined,
  state: SagaState,
  epoch: number,
): boolean {
  return match !== undefined && (match.change === undefined || state.blocked?.epoch !== epoch)
}

/** Looks steps up by name, because the plan may be of another version. */
export function resultReader(plan: SagaPlan | undefined): ResultReader {
  return (stored, name) => {
    const values = plan?.steps.find((step) => step.name === name)?.resultValues ?? plan?.inputValues
    return values === undefined ? restoreEmbedded(stored) : values.decode(stored)
  }
}

/**
 * Whether a cancellation would roll the saga back.
 * @param plan the plan of its version, if this process has it.
 */
export function isCancellable(plan: SagaPlan | undefined, state: SagaState): boolean {
  if (plan !== undefined && findChange(plan, state) !== undefined) {
    return rollbackPlan(plan, state) !== undefined
  }
  const shape = state.shape ?? plan?.shape ?? ''
  return state.direction === 'back' || !isPastPivot({ shape }, markUnknownOutcomes(state))
}

/** Participants know a remote step or an item by another id than a plain step. */
function isSameStep({ name, remote, each }: PlannedStep, stored: StepState): boolean {
  return (
    name === stored.name &&
    (remote === undefined) === (stored.address === undefined) &&
    (each === undefined) === (stored.batchSize === undefined)
  )
}

/** A compensation that was added is no change: it can only help. */
function findChange(plan: SagaPlan, { steps, shape = plan.shape }: SagaState): Change | undefined {
  const describeChange = (step: string | undefined, what: string): Change => ({
    step: step ?? '',
    reason: `the definition of version ${plan.version} has changed: ${what}. Deploy the original steps under this version and the new ones under a higher one, or cancel or force the saga`,
  })
  for (let index = 0; index < Math.max(steps.length, plan.steps.length); index += 1) {
    const [before, after] = [steps[index]?.name, plan.steps[index]?.name]
    if (before === after) continue
    const quote = (name: string | undefined): string =>
      name === undefined ? 'absent' : `"${name}"`
    return describeChange(
      before ?? after,
      `step ${index + 1} was ${quote(before)} and is ${quote(after)}`,
    )
  }
  const other = steps.find((step, index) => !isSameStep(plan.steps[index] as PlannedStep, step))
  if (other !== undefined)
    return describeChange(other.name, `step "${other.name}" has gained or lost remote or each`)
  if (shape === plan.shape) return undefined
  const [before, after] = [shape.indexOf('p'), plan.shape.indexOf('p')]
  if (before !== after)
    return describeChange(steps[before === -1 ? after : before]?.name, 'the pivot has moved')
  const uncompensated = steps.find((_, index) => shape[index] === 'c' && plan.shape[index] !== 'c')
  return (
    uncompensated &&
    describeChange(uncompensated.name, `step "${uncompensated.name}" has lost its compensation`)
  )
}

/**
 * Builds a rollback-only plan from the stored steps and the current compensations with the same names.
 * @returns `undefined` if the saga is past its pivot, or a needed compensation is gone.
 */
function rollbackPlan(plan: SagaPlan, stored: SagaState): SagaPlan | undefined {
  const [first] = plan.steps
  if (first === undefined) return undefined
  const named = stored.steps.map((before) => plan.steps.find((step) => isSameStep(step, before)))
  const shape = stored.shape ?? named.map((step) => (step ? shapeLetter(step) : 'c')).join('')
  const steps = stored.steps.map(({ name }, index): PlannedStep => {
    const removedStep = { ...first, name, compensate: undefined, resultValues: plan.inputValues }
    const kind =
      shape[index] === 'p' ? 'pivot' : shape[index] === 'r' ? 'retriable' : 'compensatable'
    return { ...(named[index] ?? removedStep), kind }
  })
  const rollback = { ...plan, steps, shape }
  const state = resumeAfterTakeover(rollback, stored, 0)
  if (state.direction === 'forward' && isPastPivot(rollback, state)) return undefined
  const lacksCompensation = state.steps.some(
    (step, index) => shape[index] === 'c' && mayHaveEffect(step) && !steps[index]?.compensate,
  )
  return lacksCompensation ? undefined : rollback
}
