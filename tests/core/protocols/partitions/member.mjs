/**
 * The side of a program in `partitionedNetwork`: its node, and the commands that the test may call.
 */
import process from 'node:process'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { serveCommands } from './commands.mjs'

export const [name, host, ...members] = process.argv.slice(2)
export const node = holdfast({
  namespace: 'partitions',
  process: name,
  listen: `${host}:0`,
  tls: false,
  otherwise: sqlite('registry.db'),
})

/** Starts the node, and tells the test so. */
export async function serve(commands) {
  await serveCommands(commands, () => node.start())
}
