/**
 * The command line of `holdfast erase`.
 */
import { type Command, command } from '../command-line/command.ts'
import { flag, optional } from '../command-line/option.ts'
import { repeated, text } from '../command-line/value-kinds.ts'
import { portOptions, storeForms, storeNotes, storeOptions } from '../store/store-options.ts'

export const erase: Command = command({
  name: 'erase',
  about: 'Finds a value, such as an email address, in all stored data, and erases it.',
  notes:
    'Without --confirm it only lists. It exits with 0 if no value is stored any more, and with 1 if something remains or could not be searched. ' +
    `Values on standard input, one a line, stay out of the process list and the shell's history. ${storeNotes}`,
  hidesArguments: true,
  options: {
    text: optional(
      repeated('VALUE', 'a value, or - for standard input'),
      'a value; repeat it for several. - reads standard input, as does a pipe without --text',
    ),
    confirm: flag('erase what can be erased'),
    json: flag('the report as one line of JSON'),
    store: optional(text('URL'), storeForms),
    ...storeOptions,
    ...portOptions,
  },
  run: async (given) => (await import('./erase.ts')).runErase(given),
})
