/**
 * The command line of `holdfast console`.
 */
import { type Command, command } from '../command-line/command.ts'
import { flag, optional, withDefault } from '../command-line/option.ts'
import { listOf, text, wholeNumber } from '../command-line/value-kinds.ts'
import { leasesOption, storeForms, storeNotes, storeOptions } from '../store/store-options.ts'

export const consoleCommand: Command = command({
  name: 'console',
  about: 'Serves the console for the store of an application, which needs no change.',
  notes:
    `${storeNotes} Beyond loopback it requires a token: HOLDFAST_TOKEN, or one that it prints. ` +
    'With HOLDFAST_INSPECT_SECRET it also shows the processes that gave this secret to inspectable().',
  operands: [{ name: 'STORE', about: storeForms, count: 'at most one' }],
  options: {
    ...storeOptions,
    leases: leasesOption,
    port: withDefault(wholeNumber(0, 65_535), '8090', 'the port; 0 takes any free one'),
    host: withDefault(text('ADDRESS', 255), '127.0.0.1', 'the address to listen on'),
    names: optional(
      listOf(text('NAME', 255)),
      'names under which browsers may open it, beside localhost and addresses',
    ),
    'read-only': flag('give viewer access: no actions, bodies, inputs or results'),
  },
  async run({ 'read-only': isReadOnly, ...values }, [store]) {
    const { serveConsole } = await import('./console.ts')
    return serveConsole({ ...values, store, isReadOnly })
  },
})
