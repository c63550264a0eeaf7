/**
 * The program that a Spark executor starts for a task of a map-reduce. It reads lines from standard input and writes lines to
 * descriptor 3. The launcher in `features/batch/spark/task-command.ts` calls it.
 */
import { existsSync, writeSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import process from 'node:process'
import { errorReport } from '../../../core/errors/describe-error.ts'
import { nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import { runTask } from '../../../features/batch/spark-map-reduce/executor-tasks.ts'
import type { TaskSetup } from '../../../features/batch/spark-map-reduce/task-lines.ts'

const output = 3
const bufferLength = 2 ** 16

/** @param tasks the folder that has a file for each map task. */
export async function main(setup: TaskSetup, moduleUrl: string, tasks: string): Promise<void> {
  // Without the folder, a relative path is reported as a missing file.
  if (existsSync(setup.directory)) process.chdir(setup.directory)
  let unwritten = ''
  function flush(): void {
    const bytes = Buffer.from(unwritten)
    unwritten = ''
    for (let at = 0; at < bytes.length;) at += writeSync(output, bytes, at)
  }
  function emit(line: string): void {
    unwritten += `${line}\n`
    if (unwritten.length >= bufferLength) flush()
  }
  try {
    const load = () => import(moduleUrl)
    const inputOf = async (task: number) => JSON.parse(await readFile(`${tasks}/${task}`, 'utf8'))
    await runTask({ runtime: nodeRuntime(), lines: readLines(), emit, load, inputOf }, setup)
    flush()
  } catch (error) {
    writeSync(2, `${errorReport(error)}\n`)
    process.exit(1)
  }
  // The user's module may have opened connections.
  process.exit(0)
}

/** Not `readline`, which also ends a line at U+2028. */
async function* readLines(): AsyncGenerator<string[]> {
  let partial = ''
  for await (const chunk of process.stdin.setEncoding('utf8')) {
    const lines = (chunk as string).split('\n')
    lines[0] = partial + lines[0]
    partial = lines.pop() as string
    yield lines
  }
  if (partial !== '') throw new Error('the input from Spark ends in the middle of a line')
}
