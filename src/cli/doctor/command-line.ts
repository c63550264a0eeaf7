/**
 * The command line of `holdfast doctor`.
 */
import { type Command, command } from '../command-line/command.ts'
import { flag } from '../command-line/option.ts'

export const doctor: Command = command({
  name: 'doctor',
  about: 'Checks whether this machine and folder keep data safe, and says what to do.',
  notes:
    'A "bad" finding means that data could be lost or cannot be stored, and gives exit code 1. ' +
    'It changes no existing file. To time the disk, it writes a temporary one.',
  operands: [
    {
      name: 'FOLDER',
      about: 'the data folder, or the parent of .holdfast (default: the current folder)',
      count: 'at most one',
    },
  ],
  options: {
    'every-page': flag('also read every page of the files: about a second per gigabyte'),
    json: flag('print the findings as one line of JSON'),
  },
  async run({ 'every-page': everyPage, json: asJson }, [folder = '.']) {
    const { examine } = await import('./doctor.ts')
    return examine({ folder, everyPage, asJson })
  },
})
