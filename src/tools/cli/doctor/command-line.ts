/**
 * The command line of `holdfast doctor`.
 */
import { type Command, command } from '../command-line/command.ts'
import { flag, optional, withDefault } from '../command-line/option.ts'
import { text } from '../command-line/value-kinds.ts'

export const doctor: Command = command({
  name: 'doctor',
  about:
    'Checks whether a server, a SQLite file or this machine keeps data safe, and says what to change.',
  notes:
    'A "bad" finding means that a guarantee does not hold, or that the server could not be checked, and gives exit code 1. ' +
    'Use the URL of your service, so that its pooler and privileges are checked too; one node of a Redis Cluster is enough. ' +
    'It also lists due work that no process serves; for encrypted transactions and webhooks, set HOLDFAST_SECRETS. ' +
    'It changes nothing on a server and no existing file, and never prints a password. To time the disk of a folder, it writes a temporary file.',
  operands: [
    {
      name: 'TARGET',
      about:
        'postgres://…, mysql://…, mariadb://…, redis://…, a SQLite file, the data folder, or the parent of .holdfast (default: the current folder)',
      count: 'at most one',
    },
  ],
  options: {
    'url-env': optional(
      text('NAME'),
      'in place of TARGET: the environment variable with the URL, which keeps its password out of the process list',
    ),
    engine: optional(
      text('FILE'),
      'in place of TARGET: a module that exports a driver as "otherwise", and others by port, for Sentinel, your own pool or several engines',
    ),
    schema: optional(text('NAME', 63), 'the Postgres schema of the tables'),
    namespace: withDefault(
      text('NAME', 100),
      'holdfast',
      'the namespace whose keys are checked on Redis',
    ),
    'every-page': flag('also read every page of SQLite files: about a second per gigabyte'),
    json: flag('print the findings as one line of JSON'),
  },
  async run(values, [target]) {
    const { runDoctor } = await import('./doctor.ts')
    const { 'url-env': urlEnv, 'every-page': everyPage, json: asJson, ...others } = values
    return runDoctor({ ...others, target, urlEnv, everyPage, asJson })
  },
})
