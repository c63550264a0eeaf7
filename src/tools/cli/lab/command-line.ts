/**
 * The command line of `holdfast lab`.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { type Command, command } from '../command-line/command.ts'
import { optional, withDefault } from '../command-line/option.ts'
import { address, text } from '../command-line/value-kinds.ts'

/** The ids of the Lab's experiments. Their code is for the browser, so the command does not load it. */
export const labPages: readonly string[] =
  'raft paxos swim gossip table ring mesi cap 2pc 3pc'.split(' ')

export const lab: Command = command({
  name: 'lab',
  about: 'Serves the Lab: the protocols in your browser, on a network that you can break.',
  notes: 'The Lab is one file that makes no requests. It touches no engine and no running node.',
  operands: [
    { name: 'PAGE', about: `the page to link: ${labPages.join(', ')}`, count: 'at most one' },
  ],
  options: {
    listen: withDefault(address, '127.0.0.1:8090', 'the address to listen on'),
    out: optional(
      text('FILE'),
      'writes the page to this file instead, for a disk or a static host',
    ),
  },
  async run({ listen, out }, [page]) {
    if (page !== undefined && !labPages.includes(page)) {
      throw new InvalidArgumentError(
        `PAGE is ${shownValue(page)}; expected one of ${labPages.join(', ')}`,
      )
    }
    const fragment = page === undefined ? '' : `#${page}`
    const { saveLab, serveLab } = await import('./lab.ts')
    await (out === undefined ? serveLab(listen, fragment) : saveLab(out, fragment))
    return 0
  },
})
