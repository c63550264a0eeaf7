/**
 * The snapshot sections and commands that one process publishes. Each costs only a map entry until it is used.
 */
import { errorText } from '../errors/describe-error.ts'
import {
  HoldfastError,
  InvalidArgumentError,
  isHoldfastError,
  LimitExceededError,
  type Outcome,
  outcomeOf,
} from '../errors/errors.ts'
import type { Runtime } from '../runtime/runtime.ts'
import type { Command, CommandAccess, Observer } from './observer.ts'
import { type Section, sectionReader } from './snapshot-sections.ts'

/** Snapshots by section. The section `commands` gives the access that each command needs. */
export type Sections = Readonly<Record<string, unknown>>

export interface CommandRequest {
  readonly name: string
  readonly input: unknown
  /** What the caller may do. */
  readonly access: CommandAccess
  readonly timeoutMs: number
}

export interface CommandFailure {
  readonly code: string
  readonly message: string
  readonly outcome: Outcome
}

/** The output travels as JSON text, so that those who pass it on need not parse it. */
export type CommandResult = { readonly json: string } | { readonly error: CommandFailure }

type Listener = Pick<Observer, 'event' | 'count' | 'measure'>

export interface Publications extends Listener, Pick<Observer, 'snapshot' | 'command'> {
  /**
   * Sets the one listener that derives sections from events and metrics.
   * @returns a function that removes it.
   */
  listen(listener: Listener): () => void
  /** Calls back for each event of this name, for as long as the node lives. */
  onEvent?(name: string, callback: () => void): void
  /** Does not wait for an engine that hangs. A section that fails, or hangs for long, is `{ error }`. */
  read(): Promise<Sections>
  /** Never rejects. The caller aborts `signal` when the time is over. */
  run(request: CommandRequest, signal: AbortSignal): Promise<CommandResult>
}

export const commandLimits = {
  inputBytesMax: 65_536,
  outputCharactersMax: 8_000_000,
  runningMax: 32,
  timeoutMs: 2_000,
  timeoutMsMax: 600_000,
} as const

/** @param runtime is called at the first read, because a runtime is created after its observer. */
export function publications(runtime: () => Pick<Runtime, 'clock' | 'timers'>): Publications {
  const sections = new Map<string, Section>()
  const commands = new Map<string, { readonly access: CommandAccess; readonly run: Command }>()
  let readSections: ReturnType<typeof sectionReader> | undefined
  const eventListeners = new Map<string, readonly (() => void)[]>()
  let running = 0
  let listener: Listener | undefined

  async function run({ name, input, access }: CommandRequest, signal: AbortSignal) {
    const { runningMax, outputCharactersMax } = commandLimits
    const command = commands.get(name)
    if (command === undefined) {
      throw new InvalidArgumentError(`this process offers no command "${name}"`)
    }
    if (command.access !== 'view' && access !== 'act') {
      throw new HoldfastError('forbidden', 'invalid', `"${name}" requires act access`)
    }
    if (running > runningMax)
      throw new LimitExceededError(`${runningMax} commands are already running`)
    const json = JSON.stringify(await command.run(input, { signal })) ?? 'null'
    if (json.length <= outputCharactersMax) return { json }
    const message = `the output of "${name}" has ${json.length} characters; expected at most ${outputCharactersMax}`
    throw new HoldfastError('limit-exceeded', 'unknown', message)
  }

  return {
    event(name, fields) {
      for (const callback of eventListeners.get(name) ?? []) callback()
      listener?.event(name, fields)
    },
    onEvent: (name, callback) =>
      void eventListeners.set(name, [...(eventListeners.get(name) ?? []), callback]),
    count: (name, labels, by) => listener?.count(name, labels, by),
    measure: (name, value, labels) => listener?.measure(name, value, labels),
    listen(added) {
      listener = added
      return () => {
        if (listener === added) listener = undefined
      }
    },
    snapshot: (section, read) => register(sections, section, { read }),
    command: (name, { access }, run) => register(commands, name, { access, run }),
    async read() {
      readSections ??= sectionReader(runtime())
      return {
        ...(await readSections([...sections])),
        commands: Object.fromEntries([...commands].map(([name, { access }]) => [name, access])),
      }
    },
    async run(request, signal) {
      running += 1
      const result = await run(request, signal).catch(commandFailure)
      running -= 1
      return result
    },
  }
}

export function commandFailure(error: unknown): { readonly error: CommandFailure } {
  const { code, message } = isHoldfastError(error)
    ? error
    : { code: 'error', message: errorText(error) }
  return { error: { code, message, outcome: outcomeOf(error) } }
}

/** A later registration replaces an earlier one of the same name. */
function register<Entry>(entries: Map<string, Entry>, name: string, entry: Entry): () => void {
  entries.set(name, entry)
  return () => {
    if (entries.get(name) === entry) entries.delete(name)
  }
}
