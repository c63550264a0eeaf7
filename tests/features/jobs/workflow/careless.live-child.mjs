// Runs workflow functions that leave errors unhandled, in a process that exits at any error that reaches it.
import { holdfast, refuse } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { workflow } from 'holdfast/jobs'

const print = (line) => process.stdout.write(`${line}\n`)
for (const name of ['unhandledRejection', 'uncaughtException']) {
  process.on(name, (error) => {
    print(`${name}: ${error.message}`)
    process.exit(0)
  })
}
const node = holdfast({ namespace: 'n', otherwise: sqlite(process.argv[2]) })
const failing = async (flow) => (await flow.step('fails', () => refuse('no'))).code
const bodies = {
  async late(flow) {
    const helper = failing(flow)
    await flow.sleep('nap', 300)
    return helper.catch(({ code }) => code)
  },
  async never(flow) {
    flow.step('works', () => null).then((result) => result.code)
    await flow.sleep('nap', 50)
    await flow.step('last', () => {})
  },
  async stray(flow) {
    await new Promise((resolve) => setTimeout(resolve, 20))
    const helper = Promise.reject(new Error('early'))
    await flow.step('works', () => {})
    return helper.catch(({ message }) => message)
  },
  async listener(flow) {
    const controller = new AbortController()
    controller.signal.addEventListener('abort', () => {
      throw new Error('from a listener')
    })
    controller.abort()
    await flow.sleep('nap', 50)
  },
}
const runs = workflow(node, 'w', {}, (name, flow) => bodies[name](flow))
await node.start()
for (const id of Object.keys(bodies)) {
  await runs.begin(id, { id })
  for await (const { status } of runs.watch(id)) if (status === 'parked') break
  const { status, result, error } = await runs.find(id)
  print(`${id}: ${status} ${result ?? error?.message ?? ''}`.trim())
}
await node.stop()
Promise.reject(new Error("the application's own"))
