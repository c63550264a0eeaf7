/**
 * The node of `holdfast reencrypt`: on `--file` or `--engine`, or on the URLs that `holdfast work` takes.
 */

import process from 'node:process'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { recordPorts } from '../../../core/ports/record-ports.ts'
import { withNode } from '../engine-choice.ts'
import { openNode } from '../store/open-node.ts'
import type { StoreValues } from '../store/store-options.ts'

export async function withRotatedNode(
  values: StoreValues & { readonly namespace: string; readonly file: string | undefined },
  work: (node: HoldfastNode) => Promise<number>,
): Promise<number> {
  const { store, file, engine, schema, queues, jobs, database } = values
  if (file !== undefined && (store ?? engine) !== undefined) {
    const other = store === undefined ? '--engine' : '--store'
    throw new InvalidArgumentError(`--file and ${other} were given; expected one of them`)
  }
  const isInEnvironment = (file ?? engine) === undefined && Boolean(process.env.HOLDFAST_STORE)
  const urls = [store, schema, queues, jobs, database, ...recordPorts.map((port) => values[port])]
  if (urls.every((url) => url === undefined) && !isInEnvironment) return withNode(values, work)
  const node = await openNode({ ...values, store: store ?? file })
  return work(node).finally(() => node.stop())
}
