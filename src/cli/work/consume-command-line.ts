/**
 * The command line of `holdfast work consume`.
 */
import { type Command, command } from '../command-line/command.ts'
import { optional, withDefault } from '../command-line/option.ts'
import { text, wholeNumber } from '../command-line/value-kinds.ts'
import { storeForms, storeNotes, storeOptions } from '../store/store-options.ts'
import { jsonObject } from './value-kinds.ts'

const milliseconds = (min: number) => wholeNumber(min, 86_400_000)

export const consumeCommand: Command = command({
  name: 'work consume',
  about: 'Runs a command in any language as the handler of a job.',
  notes:
    'Put -- before COMMAND. It gets the input as JSON on stdin, and HOLDFAST_JOB_ID and others in its environment. ' +
    'Its stdout is the result, its stderr the log, and each line on file descriptor 3 the progress. ' +
    `Exit code 0 completes the job, 65 fails it without a retry, and any other fails the attempt. ${storeNotes}`,
  operands: [
    { name: 'NAME', about: 'the name of the job' },
    { name: 'COMMAND', about: 'the program to run for each attempt, without a shell' },
    { name: 'ARG', about: 'its arguments', count: 'any' },
  ],
  options: {
    store: optional(text('URL'), storeForms),
    ...storeOptions,
    concurrency: withDefault(wholeNumber(1, 10_000), '1', 'the most commands at once'),
    'attempts-max': withDefault(wholeNumber(1, 1_000_000), '10', 'attempts before a job fails'),
    'backoff-base-ms': withDefault(milliseconds(1), '200', 'the first delay between attempts'),
    'backoff-cap-ms': withDefault(milliseconds(1), '60000', 'the longest delay between attempts'),
    'timeout-ms': optional(wholeNumber(1), 'the timeout of one attempt'),
    'ttl-ms': withDefault(milliseconds(100), '30000', 'when the jobs of a crashed worker go on'),
    'drain-ms': withDefault(milliseconds(0), '10000', 'how long a shutdown waits for commands'),
    'grace-ms': withDefault(milliseconds(0), '5000', 'the time between SIGTERM and SIGKILL'),
    'job-options': optional(jsonObject, 'the options of job(): version, retention and limits'),
  },
  async run(values, [name = '', program = '', ...args]) {
    const { concurrency, 'timeout-ms': timeoutMs } = values
    const consumeOptions = {
      concurrency,
      attemptsMax: values['attempts-max'],
      backoff: { baseMs: values['backoff-base-ms'], capMs: values['backoff-cap-ms'] },
      ttlMs: values['ttl-ms'],
      ...(timeoutMs !== undefined && { timeoutMs }),
    }
    return (await import('./consume.ts')).consume({
      ...{ ...values, name, program, args, consumeOptions },
      jobOptions: values['job-options'] ?? {},
      drainMs: values['drain-ms'],
      graceMs: values['grace-ms'],
    })
  },
})
