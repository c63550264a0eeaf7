import { execFile } from 'node:child_process'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { type EngineName, enginePath } from '../../src/testing/engines/availability.ts'

/** The folder of an engine's server, which also has its tools. */
export const programsOf = (engine: EngineName): string => dirname(enginePath(engine))

/** It does not block, so the writers go on meanwhile. @returns the output. */
export async function runTool(
  engine: EngineName,
  name: string,
  args: readonly string[],
  { input = '', ...options }: { input?: string; cwd?: string } = {},
): Promise<string> {
  const file = join(programsOf(engine), name)
  const running = promisify(execFile)(file, args, { maxBuffer: 2 ** 30, ...options })
  // A program that fails stops reading, and its own error says why.
  running.child.stdin?.on('error', () => {}).end(input)
  const { stdout } = await running.catch((error) => {
    throw new Error(`${name} failed:\n${error.stderr}\n${error.stdout.slice(-2_000)}`)
  })
  return stdout
}
