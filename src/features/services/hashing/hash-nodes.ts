/**
 * The types and argument checks that all consistent hashing algorithms share.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireList,
  requireNumber,
  requireObject,
  requireText,
} from '../../../core/options/arguments.ts'
import {
  type OptionNames,
  optionNames,
  requireKnownOptions,
} from '../../../core/options/option-names.ts'

export interface HashPlacement {
  /** Returns the node that owns the key. The result is the same in every process and every release. */
  pick(key: string): string
  /** Returns `count` distinct nodes, the owner first, or all nodes if there are fewer. */
  pickAll(key: string, count: number): readonly string[]
}

export interface HashNodes {
  /**
   * 1 to 1_000 names, or names with weights from 0.1 to 100: `{ 'cache-1': 2, 'cache-2': 1 }`. Their order matters only
   * to `jumpHash`.
   */
  readonly nodes: readonly string[] | Readonly<Record<string, number>>
  /**
   * A secret shared by all processes, so that an attacker who chooses keys cannot aim them at one node. Changing it
   * reassigns all keys.
   * @defaultValue none
   */
  readonly seed?: string
}

export interface WeightedNode {
  readonly name: string
  readonly weight: number
}

const nodesMax = 1_000
const weightRange = { min: 0.1, max: 100 }

const nodeNames = optionNames<HashNodes>({ nodes: true, seed: true })

/** In the order given. @throws {InvalidArgumentError} */
export function parseNodes(
  subject: string,
  options: HashNodes,
  known: OptionNames = nodeNames,
): readonly WeightedNode[] {
  requireObject(`options of ${subject}`, options, ['nodes'])
  requireKnownOptions(subject, options, known)
  const { nodes, seed } = options
  if (seed !== undefined) requireText(`seed of ${subject}`, seed, 1_000)
  const isList = Array.isArray(nodes)
  if (!isList) requireObject(`nodes of ${subject}`, nodes)
  const weighted: [string, number][] = isList
    ? nodes.map((name: string) => [name, 1])
    : Object.entries(nodes)
  requireList(`nodes of ${subject}`, weighted, nodesMax)
  const names = new Set<string>()
  for (const [name, weight] of weighted) {
    requireText(`name of a node of ${subject}`, name, 255)
    requireNumber(`weight of "${name}" in ${subject}`, weight, weightRange.min, weightRange.max)
    if (names.has(name)) {
      throw new InvalidArgumentError(`nodes of ${subject} have "${name}" twice; expected it once`)
    }
    names.add(name)
  }
  return weighted.map(([name, weight]) => ({ name, weight }))
}

/** Makes placements independent of the order in which the nodes were listed. */
export function sortedByName(nodes: readonly WeightedNode[]): readonly WeightedNode[] {
  return nodes.toSorted((a, b) => (a.name < b.name ? -1 : 1))
}

export function requireKey(key: string): void {
  requireText('key', key, 10_000)
}

/** @returns `count`, capped at the number of nodes. */
export function requireCount(count: number, nodes: readonly unknown[]): number {
  requireInteger('count', count, 1, nodesMax)
  return Math.min(count, nodes.length)
}

/** The first `count` distinct items. */
export function distinct<Item>(items: Iterable<Item>, count: number): readonly Item[] {
  const seen = new Set<Item>()
  for (const item of items) {
    seen.add(item)
    if (seen.size >= count) break
  }
  return [...seen]
}
