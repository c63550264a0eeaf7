/** Log collection: a file is followed through a rotation, and its lines are found by word, level and trace. */
import { appendFileSync, renameSync } from 'node:fs'
import { holdfast } from 'holdfast'
import { logs } from 'holdfast/observability'
import { otherwise, search, temporaryFolder } from './engine.mjs'

const folder = temporaryFolder()
const node = holdfast({ namespace: 'examples', search, otherwise })
const shopLogs = logs(node, 'shop', { files: [`${folder}/*.log`], retainMs: 30 * 86_400_000 })
await node.start()

const file = `${folder}/order-1.log`
const log = (fields) => appendFileSync(file, `${JSON.stringify({ time: Date.now(), ...fields })}\n`)
const trace = '4bf92f3577b34da6a3ce929d0e0e4736'
log({ level: 'info', msg: 'order 7 placed', trace_id: trace })
log({ level: 'warn', msg: 'a timeout is near' })
renameSync(file, `${file}.1`)
log({ level: 'error', msg: 'timeout of payment', trace_id: trace })
await shopLogs.flush()

console.log('Three lines were logged, and the file was rotated before the third.')
for await (const line of shopLogs.find('timeout', { level: 'error', limit: 100 })) {
  console.log(`Errors with the word "timeout": ${line.text}, from ${line.process}`)
}
for await (const line of shopLogs.find('', { trace }))
  console.log('In the trace of that error:', line.text)
console.log('Lines of any level with "timeout":', await shopLogs.count('timeout'))
await node.stop()
console.log(
  '\nNotice: the trace id leads from an error to the other lines of its request, across the rotation.',
)
