// Workflows handle rejections late, while the application leaves its own unhandled in the neighbouring callbacks.
import process from 'node:process'
import { setImmediate } from 'node:timers'
import { holdfast, refuse } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { workflow } from 'holdfast/jobs'

const [path, listensTo] = process.argv.slice(2)
const received = []
if (listensTo) process.on(listensTo, (error) => received.push(error.message))
const node = holdfast({ namespace: 'n', otherwise: sqlite(path) })

let resume
let rejected = 0
let isDone = false
function reject() {
  rejected += 1
  Promise.reject(new Error('application'))
}
function loop() {
  if (isDone) return
  if (resume) for (const callback of [resume, reject]) setImmediate(callback)
  resume = undefined
  if (listensTo) reject()
  setImmediate(loop)
}

const runs = workflow(node, 'w', {}, async (_, flow) => {
  await new Promise((resolve) => {
    resume = resolve
  })
  const early = Promise.reject(new Error('early'))
  const pay = (name) => flow.step(name, () => refuse('declined'))
  const steps = [pay('a'), pay('b')]
  const derived = steps[0].then(() => {})
  const wrapped = Promise.all([steps[1].catch(() => Promise.reject(new Error('wrapped')))])
  await Promise.allSettled(steps)
  await flow.step('pack', () => {})
  await Promise.allSettled([early, derived, wrapped])
})
await node.start()
loop()
const { status } = await runs.run(null)
isDone = true
await node.stop()
const leaked = received.filter((message) => message !== 'application')
process.stdout.write(
  JSON.stringify({ status, leaked, lost: rejected + leaked.length - received.length }),
)
