/** A test fixture: movers in processes of their own. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { decisionSpace } from '../../../../src/core/primitives/decision/conditional-write.ts'
import type { Connected } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'

export const urlsOf = (all: Readonly<Record<string, Connected>>): Record<string, string> =>
  Object.fromEntries(Object.entries(all).map(([name, { url }]) => [name, url]))

/** @returns what the process has printed when it ends. */
export async function runMover(
  { defer, records }: Fixture,
  setup: object,
  flags: readonly string[] = [],
): Promise<string> {
  const program = fileURLToPath(new URL('../mover.live-child.mjs', import.meta.url))
  const child = spawn(
    process.execPath,
    [...flags, program, JSON.stringify({ records: records(), ...setup })],
    {
      stdio: ['pipe', 'pipe', 'inherit'],
    },
  )
  defer(() => child.kill('SIGKILL'))
  let printed = ''
  child.stdout.on('data', (text) => {
    printed += text
  })
  await once(child, 'close')
  return printed
}

/** Saves the five seconds after which another process would take over. */
export async function makeDue(node: HoldfastNode): Promise<void> {
  const [store, key] = [await node.port('records'), 'resharding/orders/grow']
  const expected = (await store.get(decisionSpace, key))?.version ?? 'absent'
  await store.put({ space: decisionSpace, key, expected, dueInMs: 0 })
}
