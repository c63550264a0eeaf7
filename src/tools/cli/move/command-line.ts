/**
 * The command line of `holdfast move`.
 */
import { movablePorts } from '../../../core/ports/transfer/move-mark.ts'
import { type Command, command } from '../command-line/command.ts'
import { flag, optional, required } from '../command-line/option.ts'
import { listOf, oneOf, text } from '../command-line/value-kinds.ts'
import { storeForms } from '../store/store-options.ts'

export const move: Command = command({
  name: 'move',
  about: 'Moves the data of a namespace to another engine.',
  notes:
    `A STORE is ${storeForms}. Stop all processes of the namespace first. After an interruption, the same command continues. ` +
    'The source keeps its data, but nodes refuse to work on it. ' +
    'Without --from or --to, the store is read from HOLDFAST_MOVE_FROM or HOLDFAST_MOVE_TO, which keeps its password out of the process list.',
  options: {
    from: optional(text('STORE'), 'the source (default: the file of the namespace in .holdfast)'),
    to: optional(text('STORE'), 'the target'),
    namespace: required(text('NAME', 100), 'the namespace to move'),
    'from-schema': optional(text('NAME', 63), 'the Postgres schema of the source'),
    'to-schema': optional(text('NAME', 63), 'the Postgres schema of the target'),
    ports: optional(
      listOf(oneOf(movablePorts, 'PORT')),
      `move only these, for a service with several engines: ${movablePorts.join(', ')}`,
    ),
    replace: flag(
      'first delete the data that the target has of this namespace, in the ports that move',
    ),
    unlock: flag('move nothing, and let nodes work on the source again'),
  },
  run: async (values) => (await import('./move.ts')).runMove(values),
})
