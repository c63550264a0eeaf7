/**
 * During a deploy that raises `version`, the values of both versions share one stored entry. So whatever removes or replaces
 * it drops both.
 *
 * The stored format is the first entry with more elements. A space marks it, and line breaks,
 * which no entry contains, separate its parts:
 *
 *     [ 1,60000,0,4,"old"
 *     ,null,null                    stands for the optional elements of the first entry
 *     ,250,[2,60000,0,4,"new"]      each other entry, after the milliseconds by which it outlives the first
 *     ,{"tags":…}]                  the extras of the first entry if it has tags, because they are read from the end
 */
import type { CacheAnswer } from '../../../core/ports/data/cache-store.ts'
import { hasTags, retainMsOfValue } from '../entry.ts'

interface Part {
  readonly value: string
  readonly leftMs: number
}

export interface VersionAnswer extends CacheAnswer {
  readonly hasOthers?: true
}

/** A canary may begin before the previous deploy has ended. */
const versionsMax = 3

const hasParts = (text: string): boolean => text[1] === ' '
const versionOf = (text: string): number => Number.parseInt(text.slice(1, 10), 10)

function split(whole: Part): readonly Part[] {
  if (!hasParts(whole.value)) return [whole]
  const [first = '', , ...others] = whole.value.split('\n').slice(0, -1)
  return [
    { value: `[${first.slice(2)}]`, leftMs: whole.leftMs },
    ...others.map((line) => ({
      value: line.slice(line.indexOf('[')),
      leftMs: whole.leftMs + Number.parseInt(line.slice(1, 20), 10),
    })),
  ]
}

function join({ value, leftMs }: Part, others: readonly Part[]): Part {
  const lines = [
    `[ ${value.slice(1, -1)}`,
    ',null,null',
    ...others.map((other) => `,${other.leftMs - leftMs},${other.value}`),
    hasTags(value) ? `,${value.slice(value.lastIndexOf('{'))}` : ']',
  ]
  return { value: lines.join('\n'), leftMs }
}

/** Narrows an answer to the entry of this version, or else to the newest one that may be upgraded. */
export function selectVersion(answer: CacheAnswer, version: number): VersionAnswer {
  if (answer.value === undefined || !hasParts(answer.value)) return answer
  const parts = split(answer as Part)
  const [best = parts[0] as Part] = parts
    .filter(({ value, leftMs }) => leftMs > 0 && versionOf(value) <= version)
    .sort((a, b) => versionOf(b.value) - versionOf(a.value))
  return { value: best.value, leftMs: best.leftMs, hasOthers: true }
}

export const mayHaveOtherVersions = (stored: string | undefined, own: string): boolean =>
  stored !== undefined && (hasParts(stored) || versionOf(stored) !== versionOf(own))

/**
 * Combines a loaded entry with the stored ones of other versions, whose TTLs never grow.
 * @returns `undefined` if there is nothing to keep. "Not found" stands alone, because every version reads it.
 */
export function withOtherVersions(own: Part, stored: Part): Part | undefined {
  const others = split(stored)
    .filter(({ value }) => versionOf(value) !== versionOf(own.value))
    .filter(({ value, leftMs }) => leftMs > 0 && retainMsOfValue(value) > 0)
    .slice(1 - versionsMax)
  if (others.length === 0 || retainMsOfValue(own.value) === 0) return undefined
  return join(own, others)
}
