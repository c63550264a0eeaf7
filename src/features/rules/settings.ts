/**
 * The settings of a target: which of its options can be overridden, under which names, and with which values. Values pass the
 * very functions that check them in code.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { closestWord } from '../../core/errors/suggestion.ts'
import { requireInteger, requireOneOf, shownValue } from '../../core/options/arguments.ts'
import { circuitBreaker } from '../../core/resilience/circuit-breaker/circuit-breaker.ts'
import { adaptiveLimit } from '../../core/resilience/concurrency/adaptive-limit.ts'
import { bulkhead } from '../../core/resilience/concurrency/bulkhead.ts'
import { loadShedding } from '../../core/resilience/concurrency/load-shedding.ts'
import { hedge } from '../../core/resilience/hedge.ts'
import {
  fixedWindow,
  leakyBucket,
  slidingWindow,
  tokenBucket,
} from '../../core/resilience/limiter/rate.ts'
import type {
  ForcedCircuit,
  Numbers,
  Overrides,
  TargetDefinition,
} from '../../core/resilience/overrides/targets.ts'
import { retry } from '../../core/resilience/retry.ts'
import { timeout } from '../../core/resilience/timeout.ts'
import { isAmbiguousNumber, unambiguousForms } from '../../core/runtime/reading/ambiguous-number.ts'
import { requireWeight } from '../services/discovery/service-entry.ts'
import { requireBalancing } from '../services/service/client-endpoints.ts'
import type { RuleValues } from './types.ts'

interface ComponentType {
  /** @throws {InvalidArgumentError} */
  readonly check: (options: never) => unknown
  /** Refuses overrides that the code would accept, but that would change nothing. @throws {InvalidArgumentError} */
  readonly requireEffect?: (overrides: Numbers, merged: Numbers) => void
  readonly names: readonly string[]
  readonly defaults?: Readonly<Record<string, number>>
}

const rateNames = ['count', 'everyMs']

const componentTypes = new Map<string, ComponentType>(
  Object.entries({
    timeout: { check: timeout, names: ['timeoutMs'] },
    retry: { check: retry, names: ['attemptsMax', 'budgetShare'], defaults: { budgetShare: 0.1 } },
    hedge: { check: hedge, names: ['delayMs', 'budgetShare'], defaults: { budgetShare: 0.1 } },
    circuitBreaker: {
      check: circuitBreaker,
      requireEffect: requireBreakerEffect,
      names: [
        'failureShareMax',
        'openMs',
        'count',
        'everyMs',
        'callsMin',
        'slowMs',
        'slowShareMax',
        'probes',
      ],
      defaults: { count: 100, callsMin: 10, slowShareMax: 0.5, probes: 3 },
    },
    bulkhead: { check: bulkhead, names: ['concurrency', 'waitMs'], defaults: { waitMs: 0 } },
    adaptiveLimit: {
      check: adaptiveLimit,
      names: ['concurrencyMax', 'concurrencyMin', 'waitMs'],
      defaults: { concurrencyMax: 200, concurrencyMin: 1, waitMs: 0 },
    },
    loadShedding: { check: loadShedding, names: ['delayMsMax'] },
    tokenBucket: { check: tokenBucket, names: [...rateNames, 'burst'] },
    leakyBucket: { check: leakyBucket, names: rateNames },
    fixedWindow: { check: fixedWindow, names: rateNames },
    slidingWindow: { check: slidingWindow, names: rateNames },
    permits: {
      check: ({ permits = 1 }: Numbers) => requireInteger('permits', permits, 1, 1_000_000),
      names: ['permits'],
    },
    upstream: {
      check: (options: { timeoutMs: number }) => requireBalancing('of the upstream', options),
      names: ['timeoutMs', 'attemptsMax'],
    },
    instance: {
      check: ({ weight }: { weight: number }) => requireWeight(weight),
      names: ['weight'],
    },
  }),
)

function requireBreakerEffect(overrides: Numbers, { count = 100, everyMs, slowMs }: Numbers): void {
  const { callsMin = 0 } = overrides
  if (everyMs === undefined && callsMin > count) {
    throw new InvalidArgumentError(
      `callsMin is ${callsMin}, but the window holds ${count} calls; expected at most that, or a larger count with it`,
    )
  }
  if (everyMs !== undefined && overrides.count !== undefined)
    throw new InvalidArgumentError('count has no effect beside everyMs; expected only one of them')
  if (slowMs === undefined && overrides.slowShareMax !== undefined)
    throw new InvalidArgumentError('slowShareMax has no effect alone; expected slowMs with it')
}

export interface Setting {
  /** The shortest name that is not ambiguous. */
  readonly name: string
  /** With the rule: `retry.attemptsMax`, or `timeout2.timeoutMs` for the second of several timeouts. */
  readonly fullName: string
  readonly option: string
  /** The index of its component. Absent for `circuit`, which belongs to the whole policy. */
  readonly component?: number
  readonly codeValue?: number | undefined
}

const circuit: Setting = { name: 'circuit', fullName: 'circuit', option: 'circuit' }

/** A component of an unknown type, such as a rule of another library or a later release, has none. */
export function settingsOf({ target, components }: TargetDefinition): readonly Setting[] {
  const all = components.flatMap(({ type, options, scope }, component) => {
    const { names = [], defaults } = componentTypes.get(type) ?? {}
    const twins = [...components.keys()].filter(
      (index) => components[index]?.type === type && components[index].scope === scope,
    )
    const rule = twins.length === 1 ? type : `${type}${twins.indexOf(component) + 1}`
    return names.map((option) => ({
      fullName: `${scope ?? rule}.${option}`,
      isNested: scope !== undefined,
      option,
      component,
      codeValue: options[option] ?? defaults?.[option],
    }))
  })
  const named = all.map(({ isNested, ...setting }) => {
    const namesakes = all.filter((other) => !other.isNested && other.option === setting.option)
    return {
      ...setting,
      name: isNested || namesakes.length > 1 ? setting.fullName : setting.option,
    }
  })
  return target.startsWith('policy/') ? [circuit, ...named] : named
}

export function findSetting(definition: TargetDefinition, name: string): Setting | undefined {
  return settingsOf(definition).find((each) => each.name === name || each.fullName === name)
}

/** @throws {InvalidArgumentError} with the nearest name, or all of them. */
export function requireSetting(definition: TargetDefinition, name: string): Setting {
  const setting = findSetting(definition, name)
  if (setting !== undefined) return setting
  const settings = settingsOf(definition)
  const candidates = settings.filter(({ option }) => option === name).map((each) => each.name)
  if (candidates.length > 0) {
    throw new InvalidArgumentError(
      `${definition.target} has several options "${name}"; expected ${candidates.join(' or ')}`,
    )
  }
  const names = settings.map((each) => each.name)
  const nearest = closestWord(name, names)
  const advice =
    nearest === undefined ? `expected one of: ${names.join(', ')}` : `did you mean "${nearest}"?`
  throw new InvalidArgumentError(
    `${definition.target} has no option ${shownValue(name)} that a rule can change; ${advice}`,
  )
}

/** @throws {InvalidArgumentError} a name is unknown, or the code would refuse the values. */
export function toOverrides(definition: TargetDefinition, values: RuleValues): Overrides {
  const options = definition.components.map((): Record<string, number> => ({}))
  let forced: ForcedCircuit | undefined
  for (const [name, value] of Object.entries(values)) {
    const { component, option } = requireSetting(definition, name)
    if (component === undefined) {
      requireOneOf('circuit', value, ['open', 'closed'])
      forced = value as ForcedCircuit
    } else if (typeof value === 'number')
      Object.assign(options[component] ?? {}, { [option]: value })
    else throw notNumberError(name, value)
  }
  for (const [index, { type, options: code }] of definition.components.entries()) {
    const merged = { ...code, ...options[index] }
    componentTypes.get(type)?.check(merged as never)
    componentTypes.get(type)?.requireEffect?.(options[index] ?? {}, merged)
  }
  return { options, circuit: forced }
}

/** Takes as many of the values as this definition accepts, so that one which it refuses stops no other. */
export function acceptValues(
  definition: TargetDefinition,
  values: RuleValues,
): { readonly accepted: RuleValues; readonly refused: ReadonlyMap<string, unknown> } {
  const refused = new Map<string, unknown>()
  const errorOf = (candidate: RuleValues): unknown => {
    try {
      return void toOverrides(definition, candidate)
    } catch (error) {
      return error
    }
  }
  if (errorOf(values) === undefined) return { accepted: values, refused }
  let accepted: RuleValues = {}
  // Twice, because a value may be valid only beside a later one, as `concurrencyMin` is beside `concurrencyMax`.
  for (const [name, value] of [...Object.entries(values), ...Object.entries(values)]) {
    const error = errorOf({ ...accepted, [name]: value })
    if (error === undefined) {
      accepted = { ...accepted, [name]: value }
      refused.delete(name)
    } else refused.set(name, error)
  }
  return { accepted, refused }
}

function notNumberError(name: string, value: unknown): InvalidArgumentError {
  const problem =
    typeof value === 'string' && isAmbiguousNumber(value)
      ? `, which is ambiguous; expected ${unambiguousForms(value)}`
      : '; expected a number'
  return new InvalidArgumentError(`${name} is ${shownValue(value)}${problem}`)
}
