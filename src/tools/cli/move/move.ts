/**
 * `holdfast move`: finds the two stores, and prints the progress and the summary.
 */

import process from 'node:process'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { MovablePort } from '../../../core/ports/transfer/move-mark.ts'
import { nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import { moveNamespace } from '../../move/move.ts'
import { unlockSource } from '../../move/unlock.ts'
import { printText } from '../command-line/output.ts'
import { withProgress } from '../progress.ts'
import { defaultFile } from '../store/sqlite-store.ts'
import { resolveAddress } from './address.ts'
import { formatReport } from './report.ts'

export interface MoveValues
  extends Readonly<Record<'from' | 'to' | 'from-schema' | 'to-schema', string | undefined>> {
  readonly namespace: string
  readonly ports: readonly MovablePort[] | undefined
  readonly replace: boolean
  readonly unlock: boolean
}

export async function runMove(values: MoveValues): Promise<number> {
  const { namespace, ports, replace, unlock } = values
  const { HOLDFAST_MOVE_FROM, HOLDFAST_MOVE_TO } = process.env
  if (unlock && (replace || values.to !== undefined)) {
    throw new InvalidArgumentError(
      '--unlock changes only the store of --from; expected no --to or --replace',
    )
  }
  const target = values.to ?? (HOLDFAST_MOVE_TO || undefined)
  if (!unlock && target === undefined) {
    throw new InvalidArgumentError('there is no target; expected --to STORE, or HOLDFAST_MOVE_TO')
  }
  const source = values.from ?? (HOLDFAST_MOVE_FROM || defaultFile(namespace))
  const from = await resolveAddress('from', source, values['from-schema'])
  const runtime = nodeRuntime()
  if (unlock || target === undefined) {
    const [first, ...more] = await unlockSource({ runtime, namespace, from, ports })
    const text = first
      ? `Nodes can work on the ${[first, ...more].map(({ port }) => port).join(', ')} of "${namespace}" in ${from.place} again. ` +
        (first.state === 'left'
          ? `The copy in ${first.peer} stays, and work that was done there since the move will be done again here.`
          : `An incomplete copy may remain in ${first.peer}; a later move there needs --replace.`)
      : `No port of "${namespace}" is locked in ${from.place}.`
    printText(`${text}\n`)
    return 0
  }
  const to = await resolveAddress('to', target, values['to-schema'])
  const startMs = runtime.clock.monotonicMs()
  let step = 'connecting'
  const onStep = (text: string): void => {
    step = text
  }
  process.once('SIGINT', () => {
    process.stderr.write(
      'Interrupted. Run the same command to continue, or give the move up with --unlock.\n',
    )
    process.exit(130)
  })
  const report = await withProgress(
    'moving',
    () => moveNamespace({ runtime, namespace, from, to, ports, replace, progress: onStep }),
    () => step,
  )
  const seconds = (runtime.clock.monotonicMs() - startMs) / 1_000
  printText(
    `${formatReport(report, { namespace, from: from.place, to: to.place, schema: values['to-schema'], seconds })}\n`,
  )
  return 0
}
