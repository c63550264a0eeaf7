/**
 * `checkReplay()`: replays stored runs against new code, before it is deployed.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireFunction, shownValue } from '../../core/options/arguments.ts'
import { checkExportedRun, type Misfit } from '../../features/jobs/workflow/check-exported-run.ts'
import type { ExportedRun } from '../../features/jobs/workflow/types.ts'
import { testNode } from './test-node.ts'
import type { TestNode } from './types.ts'

export interface ReplayReport {
  /** The number of runs that were replayed, including the misfits. */
  readonly checked: number
  /** The runs that the code could not continue, in the order of `histories`. */
  readonly misfits: readonly Misfit[]
}

/**
 * Replays exported workflow runs against your code, and reports those that it could not continue after a deploy. No step or
 * handler runs, and nothing is written.
 *
 * @param define Defines your application on a test node that is never started.
 * @param histories From `export()` of one or more workflows.
 * @throws {InvalidArgumentError} an element of `histories` is not an exported run.
 * @example
 * const define = (node: HoldfastNode) => workflow(node, 'reminder', {}, (_input, flow) => flow.sleep('day', 86_400_000))
 * const histories = await define(node).export({ status: 'running' })
 * const { misfits } = await checkReplay(define, histories)
 */
export async function checkReplay(
  define: (node: TestNode) => unknown,
  histories: readonly ExportedRun[],
): Promise<ReplayReport> {
  requireFunction('define of checkReplay()', define)
  if (!Array.isArray(histories)) {
    throw new InvalidArgumentError(
      `histories of checkReplay() is ${shownValue(histories)}; expected the array that export() of a workflow resolves to`,
    )
  }
  const node = testNode({ observe: [] })
  // An application may start its node itself, and its workers must not run.
  node.start = async () => {}
  try {
    await define(node)
    const misfits: Misfit[] = []
    for (const run of histories) {
      // Virtual time must move for a function that awaits something other than a flow call.
      const misfit: Misfit | undefined = await node.until(checkExportedRun(node, run))
      if (misfit !== undefined) misfits.push(misfit)
    }
    return { checked: histories.length, misfits }
  } finally {
    await node.stop()
  }
}
