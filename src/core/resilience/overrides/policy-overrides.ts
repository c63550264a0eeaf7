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
  return offerTargets(node, target, {
    definitions: () => [definition],
    apply(overridesOf) {
      const overrides = overridesOf(definition)
      if (overrides === undefined && !isOverridden) return
      isOverridden = overrides !== undefined
      for (const [index, { options }] of components.entries())
        executors[index]?.adjust?.({ ...options, ...overrides?.options[index] } as never)
      forced = overrides?.circuit
      for (const circuit of circuits) circuit.holdClosed(forced === 'closed')
      replace(forced === 'open' ? refuseAll : undefined)
    },
    circuit: () =>
      forced ?? worstFirst.find((state) => circuits.some((circuit) => circuit.state === state)),
  })
}

/** It stands outside all rules, so that a call is neither retried nor queued. */
const refuseAll: Executor = {
  async execute() {
    const message = 'the circuit is open: a dynamic rule holds it open, so this call was not made'
    throw new HoldfastError('circuit-open', 'not-applied', message, {
      details: { retryAfterMs: 1_000 },
    })
  },
}
