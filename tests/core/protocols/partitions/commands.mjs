/**
 * Serves the calls of `partitionedNetwork`. It imports no build of Holdfast, so a program can run any release.
 */
import process from 'node:process'

/** Tells the test when `start` has resolved. */
export async function serveCommands(commands, start) {
  process.once('disconnect', () => process.exit())
  process.on('message', async ({ id, command, input }) => {
    try {
      process.send({ id, result: await commands[command](...input) })
    } catch ({ message, code, outcome }) {
      process.send({ id, error: { message, code, outcome } })
    }
  })
  await start()
  process.send({ id: 0 })
}
