/**
 * What an operator must know before stopping a drained instance: which callers the weight reaches, and which will ignore it.
 */
import type { RuleTarget } from '../../../features/rules/types.ts'

/** @param targets the list before the change. */
export function weightNotes(
  targets: readonly RuleTarget[],
  { namespace, target, isDrain }: { namespace: string; target: string; isDrain: boolean },
): readonly string[] {
  const service = `${target.split('/', 2).join('/')}/`
  const instances = targets.filter((each) => each.target.startsWith(service))
  const callers = callersOf(instances.filter((each) => each.target === target))
  const served = callersOf(instances.filter((each) => each.target !== target && hasWeight(each)))
  const ignoring = isDrain ? callers.filter((caller) => !served.includes(caller)) : []
  const reach = `this reaches the callers in the namespace "${namespace}" of this store: ${callers.join(', ')}. Repeat it for callers in other namespaces or stores`
  if (ignoring.length === 0) return [reach]
  return [
    reach,
    `the drain is ignored and calls continue in ${ignoring.join(', ')}, because no other instance is left. It applies when there is one`,
  ]
}

function callersOf(instances: readonly RuleTarget[]): readonly string[] {
  return [...new Set(instances.flatMap(({ processes }) => processes.map(({ process }) => process)))]
}

function hasWeight({ settings }: RuleTarget): boolean {
  return settings.some(({ override, codeValues }) =>
    override === undefined ? codeValues.some((weight) => weight > 0) : override.value !== 0,
  )
}
