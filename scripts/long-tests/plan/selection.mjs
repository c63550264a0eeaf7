/**
 * Chooses among the steps of parts: by name, and by shard.
 */
import { titleOf } from '../resumable/record.mjs'

const keep = (parts, isKept) =>
  parts
    .map((part) => ({ ...part, steps: part.steps.filter((step) => isKept(part, step)) }))
    .filter(({ steps }) => steps.length > 0)

/** A word is the name of a part, or else a piece of a step's name, such as a path. Given both kinds, a step must match both. */
export function select(parts, words) {
  const names = words.filter((word) => parts.some(({ name }) => name === word))
  const pieces = words.filter((word) => !names.includes(word))
  const named = keep(parts, ({ name }) => names.length === 0 || names.includes(name))
  const matching = (some) => keep(named, (_, { name }) => some.some((one) => name.includes(one)))
  const unknown = pieces.find((piece) => matching([piece]).length === 0)
  if (unknown !== undefined) {
    const known = parts.map(({ name }) => name).join(', ')
    throw new Error(`"${unknown}" matches no step, and is none of the parts ${known}`)
  }
  return pieces.length === 0 ? named : matching(pieces)
}

/**
 * Gives the longest remaining step to the shard with the least work, and deals out the steps without a time in turn. Steps
 * that all run at once, as the soaks do, stay together. Every machine computes the same shards from the same tree.
 */
export function shardOf(parts, shard, times) {
  const [index, count] = /^(\d+)\/(\d+)$/.exec(shard)?.slice(1).map(Number) ?? []
  if (!(index >= 1 && index <= count)) {
    throw new Error(`--shard is "${shard}"; expected i/n with i from 1 to n, such as 1/4`)
  }
  const units = parts.flatMap((part) => {
    const { steps, concurrency = 1 } = part
    const secondsOf = (step) => (times[titleOf(part, step)]?.seconds ?? 0) / concurrency
    return (steps.length === concurrency ? [steps] : steps.map((step) => [step])).map((group) => ({
      group,
      seconds: group.reduce((sum, step) => sum + secondsOf(step), 0),
    }))
  })
  units.sort((one, other) => other.seconds - one.seconds)
  const loads = Array(count).fill(0)
  const own = []
  for (const [turn, { group, seconds }] of units.entries()) {
    const taker = seconds > 0 ? loads.indexOf(Math.min(...loads)) : turn % count
    loads[taker] += seconds
    if (taker === index - 1) own.push(...group)
  }
  return keep(parts, (_, step) => own.includes(step))
}

/** So that no long step runs alone at the end. A step without a time could be the longest. */
export const longestFirst = (parts, times) =>
  parts.map((part) => {
    const secondsOf = (step) => times[titleOf(part, step)]?.seconds ?? Number.MAX_VALUE
    return {
      ...part,
      steps: part.steps.toSorted((one, other) => secondsOf(other) - secondsOf(one)),
    }
  })
