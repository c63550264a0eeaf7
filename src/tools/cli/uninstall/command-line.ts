/**
 * The command line of `holdfast uninstall`.
 */
import { type Command, command } from '../command-line/command.ts'
import { flag, optional } from '../command-line/option.ts'
import { repeated, text } from '../command-line/value-kinds.ts'
import { storeForms, storeOptions } from '../store/store-options.ts'

export const uninstall: Command = command({
  name: 'uninstall',
  about: 'Removes a namespace, or all that Holdfast has installed, from a store.',
  notes:
    'Without --confirm it only prints its plan. It refuses while processes run or work is unfinished. After an interruption, run it again. ' +
    'Without --store it takes HOLDFAST_STORE from the environment, or else the file in .holdfast.',
  options: {
    namespace: optional(text('NAME', 100), 'the namespace to remove'),
    all: flag('remove every namespace, and all triggers, routines and tables of Holdfast'),
    store: optional(
      repeated('URL', 'a store'),
      `${storeForms}; repeat it for each engine and database`,
    ),
    schema: storeOptions.schema,
    confirm: flag('remove it; this cannot be undone'),
    'abandon-work': flag('also delete unfinished jobs, messages and transactions'),
  },
  run: async (values) => (await import('./uninstall.ts')).runUninstall(values),
})
