/**
 * The stored plan of a computation.
 *
 * The tasks of a paged computation have keys and a queue of their own. Its plan also lists the files if they fit. If they do not,
 * the version is stored negated.
 */
import type { SourceFile } from '../../../core/ports/data/object-store.ts'
import { listFiles } from '../input/files.ts'
import { type StoredInput, toStoredInput } from '../input/input.ts'
import {
  type FileRange,
  jsonBytes,
  listBytesMax,
  packSplits,
  type TaskInput,
} from '../input/pages.ts'
import { computeSplits, inputOfSplits } from '../input/splits.ts'
import type { ComputationDefinition } from './definition.ts'
import type { ComputationPlan } from './types.ts'

export const toStoredForm = (
  input: ComputationPlan['input'],
): Pick<ComputationPlan, 'input' | 'reading'> =>
  input.format === 'sql' ? { input } : toStoredInput(input)

/** @returns the plan, and the pages that must be stored before it. */
export async function createPlan(
  { node, version, source }: ComputationDefinition,
  input: ComputationPlan['input'],
): Promise<{ plan: ComputationPlan; pages: readonly FileRange[][] }> {
  const { random, clock, identity } = node.runtime
  const files = input.format === 'sql' ? [] : await listFiles(await source(), input)
  const plan = {
    key: random.id('job'),
    version,
    ...toStoredForm(input),
    files,
    machine: identity.machine,
    beganAtMs: clock.wallMs(),
  }
  const splits = input.format === 'sql' ? [] : computeSplits(toStoredInput(input), files)
  const pages = packSplits(splits)
  const fits = fitsInPlan(files)
  if (fits && pages.length === splits.length) return { plan, pages: [] }
  const paged = { pages: pages.length, sizeBytes: totalBytes(files) }
  return { plan: { ...plan, paged, ...(!fits && { files: [], version: -version }) }, pages }
}

function fitsInPlan(files: readonly SourceFile[]): boolean {
  let listBytes = 0
  for (const file of files) {
    listBytes += jsonBytes(file)
    if (listBytes > listBytesMax) return false
  }
  return true
}

const totalBytes = (files: readonly SourceFile[]): number =>
  files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)

export const versionOf = ({ version }: ComputationPlan): number => Math.abs(version)

export const sizeBytesOf = ({ paged, files }: ComputationPlan): number =>
  paged?.sizeBytes ?? totalBytes(files)

/** What the keys of its tasks begin with. */
export const scopeOf = ({ key, paged }: ComputationPlan): string => (paged ? `${key}/paged` : key)

export function taskInputsOf(plan: ComputationPlan): TaskInput[] {
  if (plan.input.format === 'sql') return []
  if (plan.paged === undefined) return computeSplits(plan as StoredInput, plan.files)
  const input = inputOfSplits(plan as StoredInput)
  return Array.from({ length: plan.paged.pages }, (_, page) => ({ input, page }))
}
