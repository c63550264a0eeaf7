/**
 * Starts the slowest tests first, so that none of them runs alone at the end. In a fresh clone Vitest orders files by
 * size, and these are small because their cases are in other files.
 */
import { BaseSequencer, type TestSpecification } from 'vitest/node'

const slow = [
  /\/(busy|disturbances|dumps|equivalence|kills|office|samples|stores|tables|(orms|pool)\/\w+|move\/[\w-]+)\.live\./,
  /\/(mysql\/conformance|small-heap)\.live\./,
  // It also collects garbage in full, which takes seconds once other files have filled the worker's heap.
  /\/contract\/virtual-time\.sim\./,
]

export class SlowestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number =>
      slow.some((pattern) => pattern.test(moduleId)) ? 0 : 1
    return (await super.sort(files)).sort((one, other) => rank(one) - rank(other))
  }
}
