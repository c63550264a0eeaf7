/**
 * The command line of `holdfast up`.
 */
import { type Command, command } from '../command-line/command.ts'
import { type Option, optional, withDefault } from '../command-line/option.ts'
import { listOf, text, wholeNumber } from '../command-line/value-kinds.ts'
import { defaultDriver } from './plan.ts'

const driver = (port: string) =>
  optional(text('NAME|URL'), `the engine behind ${port}; else that of --otherwise`)

type TextOption = Option<string | undefined>

export type UpOptions = {
  readonly port: Option<number>
  readonly host: Option<string>
  readonly names: Option<readonly string[] | undefined>
  readonly 'drain-ms': Option<number>
  readonly otherwise: Option<string>
} & Readonly<
  Record<'data' | 'instances' | 'leases' | 'registry' | 'records' | 'queues', TextOption>
>

export const upOptions: UpOptions = {
  port: withDefault(wholeNumber(0, 65_535), '8080', 'public port; 0 takes any free one'),
  host: withDefault(
    text('ADDRESS', 255),
    '127.0.0.1',
    'address to listen on; this machine only, unless you say so',
  ),
  names: optional(
    listOf(text('NAME', 255)),
    'names under which browsers may open it, beside localhost and addresses',
  ),
  data: optional(text('FOLDER'), 'where the system keeps its files; else in a new folder'),
  instances: optional(text('SERVICE=N,…'), 'how many instances of a service to run'),
  'drain-ms': withDefault(
    wholeNumber(0, 600_000),
    '20000',
    'how long one may take to leave before it is killed',
  ),
  leases: driver('leases'),
  registry: driver('the registry'),
  records: driver('records'),
  queues: driver('queues'),
  otherwise: withDefault(
    text('NAME|URL'),
    defaultDriver,
    'the engine behind all else, of those that the plan offers',
  ),
}

export const up: Command = command({
  name: 'up',
  about: 'Brings a whole system up on this machine, with a console, and keeps it up.',
  notes:
    'HOLDFAST_TOKEN in the environment is what operators must show to see and act; ' +
    'beyond this machine one is made if you set none.',
  operands: [{ name: 'PLAN', about: 'a JavaScript module that exports "plan"' }],
  options: upOptions,
  async run({ 'drain-ms': drainMaxMs, names = [], ...values }, [plan = '']) {
    const { bringUp } = await import('./up.ts')
    await bringUp({ ...values, plan, drainMaxMs, names })
    return 0
  },
})
