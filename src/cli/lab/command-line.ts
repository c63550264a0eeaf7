/**
 * The command line of `holdfast lab`.
 */
import { type Command, command } from '../command-line/command.ts'
import { optional, withDefault } from '../command-line/option.ts'
import { address, text } from '../command-line/value-kinds.ts'

export const lab: Command = command({
  name: 'lab',
  about: 'Serves the Lab: the protocols in your browser, on a network that you can break.',
  notes: 'The Lab is one file that makes no requests. It touches no engine and no running node.',
  options: {
    listen: withDefault(address, '127.0.0.1:8090', 'the address to listen on'),
    out: optional(
      text('FILE'),
      'writes the page to this file instead, for a disk or a static host',
    ),
  },
  async run({ listen, out }) {
    const { saveLab, serveLab } = await import('./lab.ts')
    await (out === undefined ? serveLab(listen) : saveLab(out))
    return 0
  },
})
