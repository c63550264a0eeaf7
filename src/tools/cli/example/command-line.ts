/**
 * The command line of `holdfast example`.
 */
import { type Command, command } from '../command-line/command.ts'

export const example: Command = command({
  name: 'example',
  about: 'Runs one of the examples in the package. Without a name, lists them.',
  notes:
    'The example runs in a temporary folder, which is removed afterwards. It needs no server and no other package, unless its description says so.',
  operands: [
    { name: 'NAME', about: 'the example, such as fence or saga', count: 'at most one' },
    {
      name: 'ARGUMENT',
      about: 'for the example, after --, as in: lock -- --otherwise redis://localhost',
      count: 'any',
    },
  ],
  options: {},
  async run(_values, [name, ...args]) {
    const { listExamples, runExample } = await import('./example.ts')
    return name === undefined ? listExamples() : runExample(name, args)
  },
})
