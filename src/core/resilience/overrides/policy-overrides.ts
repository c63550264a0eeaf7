/**
 * Offers a policy to dynamic rules: the numbers of its rules, and its circuit.
 */
import { HoldfastError } from '../../errors/errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Circuit } from '../circuit-breaker/circuit-breaker.ts'
import type { Executor, Rule } from '../executor.ts'
import type { ForeignPolicy } from '../foreign-policy.ts'
import { type CircuitState, componentOf, type ForcedCircuit, offerTargets } from './targets.ts'

interface PolicyRules {
  readonly name: string
  readonly rules: readonly (Rule | ForeignPolicy)[]
  /** One for each rule. */
  readonly executors: readonly (Executor & { readonly circuit?: Circuit })[]
  /** Gets the executor that replaces all the rules while the circuit is forced open, and `undefined` otherwise. */
  replace(executor: Executor | undefined): void
}

const worstFirst: readonly CircuitState[] = ['open', 'half-open', 'closed']

/** @returns a function that withdraws the offer. */
export function offerPolicy(
  node: HoldfastNode,
  { name, rules, executors, replace }: PolicyRules,
): () => void {
  const target = `policy/${name}`
  const components = rules.map((rule, index) =>
    'execute' in rule || executors[index]?.adjust === undefined
      ? componentOf('foreign', {})
      : componentOf(rule.rule, rule.options),
  )
  const definition = { target, components }
  const circuits = executors.flatMap(({ circuit }) => circuit ?? [])
  let forced: ForcedCircuit | undefined
  let isOverridden = false
  const circuit = (): CircuitState | undefined =>
    forced ?? worstFirst.find((state) => circuits.some((one) => one.state === state))
  const refuseAll = rejectingExecutor(() =>
    node.observer.count('policyRejected', { policy: name, rule: 'forcedOpen' }),
  )
  const withdrawGauges = node.observer.snapshot(`circuits/${name}`, () => {
    const state = circuit()
    if (state === undefined) return {}
    const is = (other: CircuitState): number => Number(state === other)
    const isForced = forced !== undefined
    return { closed: is('closed'), halfOpen: is('half-open'), open: is('open'), isForced }
  })
  const withdrawTarget = offerTargets(node, target, {
    definitions: () => [definition],
    apply(overridesOf) {
      const overrides = overridesOf(definition)
      if (overrides === undefined && !isOverridden) return
      isOverridden = overrides !== undefined
      for (const [index, { options }] of components.entries())
        executors[index]?.adjust?.({ ...options, ...overrides?.options[index] } as never)
      forced = overrides?.circuit
      for (const breaker of circuits) breaker.holdClosed(forced === 'closed')
      replace(forced === 'open' ? refuseAll : undefined)
    },
    circuit,
  })
  return () => {
    withdrawGauges()
    withdrawTarget()
  }
}

/** It stands outside all rules, so that a call is neither retried nor queued. */
const rejectingExecutor = (onRejected: () => void): Executor => ({
  async execute() {
    onRejected()
    const message = 'the circuit is open: a dynamic rule holds it open, so this call was not made'
    throw new HoldfastError('circuit-open', 'not-applied', message, {
      details: { retryAfterMs: 1_000 },
    })
  },
})
