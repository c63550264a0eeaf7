/**
 * `holdfast work consume`: a worker whose handler is a command, until a signal arrives.
 */
import { accessSync, constants, statSync } from 'node:fs'
import { delimiter, resolve } from 'node:path'
import process from 'node:process'
import { storeOf } from '../../console/work/stores.ts'
import { InvalidArgumentError } from '../../errors.ts'
import type { JobConsumeOptions, JobOptions } from '../../jobs/job/contract.ts'
import { job } from '../../jobs/job/job.ts'
import { shownValue } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { stopRequested } from '../stop-request.ts'
import { openNode } from '../store/open-node.ts'
import type { StoreValues } from '../store/store-options.ts'
import { type CommandPlan, runCommand } from './command-handler.ts'

export interface ConsumeRequest extends StoreValues, CommandPlan {
  readonly jobOptions: JobOptions<unknown>
  readonly consumeOptions: JobConsumeOptions
  readonly drainMs: number
}

/** @returns the exit code. */
export async function consume(request: ConsumeRequest): Promise<number> {
  const { name, program, jobOptions, consumeOptions, drainMs } = request
  requireProgram(program)
  const node = await openNode(request, { strict: true })
  const running = new Set<Promise<unknown>>()
  try {
    const ended = stopRequested()
    await checkName(node, name)
    job(node, name, jobOptions).consume((input, context) => {
      const attempt = runCommand(request, input, context).finally(() => running.delete(attempt))
      running.add(attempt)
      return attempt
    }, consumeOptions)
    await node.start()
    process.stdout.write(`the worker of job "${name}" is ready\n`)
    await ended
    return 0
  } finally {
    await node.stop({ drainMs })
    await Promise.allSettled(running)
  }
}

async function checkName(node: HoldfastNode, name: string): Promise<void> {
  const names = (await (await storeOf(node, 'jobs'))?.names()) ?? []
  const kind = names.find((one) => one.name === name)?.kind
  if (kind === 'workflow') {
    throw new InvalidArgumentError(
      `${shownValue(name)} is a workflow, whose function must be replayed in JavaScript; expected a job. Let the workflow call flow.run() with a job, and consume that`,
    )
  }
  if (kind === undefined)
    process.stderr.write(`holdfast: the store has no job named ${shownValue(name)} yet\n`)
}

/** Otherwise a typing error would use up the attempts of every waiting job. */
function requireProgram(program: string): void {
  if (process.platform === 'win32') return
  const folders = program.includes('/')
    ? ['']
    : (process.env.PATH ?? '/usr/bin:/bin').split(delimiter)
  if (folders.some((folder) => isExecutable(resolve(folder, program)))) return
  throw new InvalidArgumentError(
    `COMMAND is ${shownValue(program)}; expected an executable file, or its name in PATH`,
  )
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return statSync(path).isFile()
  } catch {
    return false
  }
}
