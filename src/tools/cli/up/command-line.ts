/**
 * The command line of `holdfast up`.
 */
import { type Command, command } from '../command-line/command.ts'
import { type Option, optional, withDefault } from '../command-line/option.ts'
import { listOf, text, wholeNumber } from '../command-line/value-kinds.ts'
import { defaultDriver } from './driver-names.ts'

const driver = (port: string) =>
  optional(text('NAME|URL'), `the engine behind ${port} (default: that of --otherwise)`)

type TextOption = Option<string | undefined>

export type UpOptions = {
  readonly port: Option<number>
  readonly host: Option<string>
  readonly names: Option<readonly string[] | undefined>
  readonly 'drain-ms': Option<number>
  readonly 'ready-ms': Option<number | undefined>
  readonly otherwise: Option<string>
} & Readonly<
  Record<'data' | 'instances' | 'leases' | 'registry' | 'records' | 'queues', TextOption>
>

export const upOptions: UpOptions = {
  port: withDefault(wholeNumber(0, 65_535), '8080', 'public port; 0 takes any free one'),
  host: withDefault(
    text('ADDRESS', 255),
    '127.0.0.1',
    'address to listen on; the default is loopback only',
  ),
  names: optional(
    listOf(text('NAME', 255)),
    'names under which browsers may open it, beside localhost and addresses',
  ),
  data: optional(text('FOLDER'), 'the data folder (default: a new folder)'),
  instances: optional(text('SERVICE=N,…'), 'how many instances of a service to run'),
  'drain-ms': withDefault(
    wholeNumber(0, 600_000),
    '20000',
    'how long an instance may take to shut down before it is killed',
  ),
  'ready-ms': optional(
    wholeNumber(1, 86_400_000),
    'how long all instances may take to become ready (default: no limit)',
  ),
  leases: driver('leases'),
  registry: driver('the registry'),
  records: driver('records'),
  queues: driver('queues'),
  otherwise: withDefault(
    text('NAME|URL'),
    defaultDriver,
    'the engine for all other ports, of those that the plan offers',
  ),
}

export const up: Command = command({
  name: 'up',
  about: 'Starts and supervises the services of a plan on this machine, with a console.',
  notes:
    'HOLDFAST_TOKEN in the environment is the token that the console requires; ' +
    'on any address but loopback, one is generated if it is not set.',
  operands: [{ name: 'PLAN', about: 'a JavaScript module that exports "plan"' }],
  options: upOptions,
  async run(
    { 'drain-ms': drainMaxMs, 'ready-ms': readyMaxMs, names = [], ...values },
    [plan = ''],
  ) {
    const { runUp } = await import('./up.ts')
    await runUp({ ...values, plan, drainMaxMs, readyMaxMs, names })
    return 0
  },
})
