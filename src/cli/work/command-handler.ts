/**
 * A job handler that runs a command, one process for each attempt. `docs/guides/command-workers.md` has the protocol.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import process from 'node:process'
import type { Readable } from 'node:stream'
import { lossless } from '../../codecs/lossless.ts'
import { refuse } from '../../errors.ts'
import { valueLengthMax } from '../../jobs/core/values.ts'
import type { JobContext } from '../../jobs/job/contract.ts'
import { signalGroup } from '../../runtime/nodejs/processes/signals.ts'
import { harmless } from './lines.ts'

export interface CommandPlan {
  /** Of the job. */
  readonly name: string
  readonly program: string
  readonly args: readonly string[]
  /** Between SIGTERM and SIGKILL. */
  readonly graceMs: number
}

/** `EX_DATAERR` of sysexits.h. */
const refusalCode = 65
/** A longer line is cut. It is longer than any progress or log line that is stored whole. */
const lineLengthMax = 20_000

export async function runCommand(
  plan: CommandPlan,
  input: unknown,
  context: JobContext,
): Promise<unknown> {
  const { program, args, graceMs } = plan
  const { signal } = context
  signal.throwIfAborted()
  const child = spawn(program, args, {
    // A group of its own: a signal reaches what it has started, and Ctrl-C reaches only the worker, which drains.
    detached: process.platform !== 'win32',
    env: environmentOf(plan, context),
    stdio: ['pipe', 'pipe', 'pipe', 'pipe'],
  })
  await once(child, 'spawn')
  let deadline: NodeJS.Timeout | undefined
  let output = ''
  let lastError = ''

  function killLater(): void {
    deadline ??= setTimeout(() => {
      signalGroup(child.pid, 'SIGKILL')
      for (const stream of child.stdio) stream?.destroy()
    }, graceMs)
  }

  function terminate(): void {
    signalGroup(child.pid, 'SIGTERM')
    killLater()
  }

  // A command need not read its input.
  child.stdin.on('error', () => {})
  child.stdin.end(input === undefined ? '' : `${jsonOf(input)}\n`)
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    if (output.length <= valueLengthMax) output += text
  })
  onLines(child.stderr, (line) => {
    lastError = line
    process.stderr.write(`${harmless(`${context.id}: ${line}`)}\n`)
    void context.log(line)
  })
  onLines(child.stdio[3] as Readable, (line) => void context.progress(parsed(line)))
  // What it has left in the background may keep the pipes open.
  child.once('exit', killLater)
  if (signal.aborted) terminate()
  else signal.addEventListener('abort', terminate, { once: true })
  const [code, killedBy] = await once(child, 'close')
  clearTimeout(deadline)
  signal.removeEventListener('abort', terminate)
  signalGroup(child.pid, 'SIGKILL')

  // A command that exits with 0 on SIGTERM has not done its work.
  signal.throwIfAborted()
  if (code === refusalCode) return refuse(lastError || `${program} has refused the job`)
  if (code !== 0) {
    const how = code === null ? `was ended by ${killedBy}` : `exited with ${code}`
    throw new Error(`${program} ${how}${lastError && `: ${lastError}`}`)
  }
  // Too long to store, also without its white space. The job fails with the limit, and is not retried.
  if (output.length > valueLengthMax) return output
  return output.trim() === '' ? undefined : parsed(output.replace(/\r?\n$/, ''))
}

const jsonOf = (value: unknown): string => JSON.stringify(lossless.encode(value))

function parsed(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return text
  }
}

function environmentOf({ name }: CommandPlan, context: JobContext): NodeJS.ProcessEnv {
  const { id, attempt, attemptsMax, group, tags, createdAtMs, dueAtMs, lastProgress } = context
  return {
    ...process.env,
    HOLDFAST_SECRETS: undefined,
    HOLDFAST_STORE: undefined,
    HOLDFAST_JOB_NAME: name,
    HOLDFAST_JOB_ID: id,
    HOLDFAST_JOB_ATTEMPT: String(attempt),
    HOLDFAST_JOB_ATTEMPTS_MAX: String(attemptsMax),
    HOLDFAST_JOB_CREATED_AT_MS: String(createdAtMs),
    HOLDFAST_JOB_DUE_AT_MS: String(dueAtMs),
    HOLDFAST_JOB_LAST_PROGRESS: lastProgress === undefined ? undefined : jsonOf(lastProgress),
    HOLDFAST_JOB_GROUP: group,
    HOLDFAST_JOB_TAGS: JSON.stringify(tags),
  }
}

/** Not `readline`, which holds a line of any length. Empty lines are skipped. */
function onLines(stream: Readable, listener: (line: string) => void): void {
  let rest = ''
  function add(text: string): void {
    const lines = (rest + text).split(/[\r\n]/).map((line) => line.slice(0, lineLengthMax))
    rest = lines.pop() ?? ''
    for (const line of lines) if (line !== '') listener(line)
  }
  stream
    .setEncoding('utf8')
    .on('data', add)
    .on('end', () => add('\n'))
}
