// A service with one failed request, which has written a line with pino into a file that is collected.
import { holdfast } from 'holdfast'
import { serviceProcess } from 'holdfast/cli'
import { sqlite } from 'holdfast/drivers/sqlite'
import { logs, span, traceRecorder } from 'holdfast/observability'
import pino from 'pino'

await serviceProcess(async ({ instance, dataFolder, observer, onStop }) => {
  const traces = traceRecorder()
  const otherwise = sqlite(`${dataFolder}/bank.db`)
  const node = holdfast({ namespace: 'bank', otherwise, observe: [observer, traces] })
  onStop(() => node.stop())
  const file = `${dataFolder}/${instance}.log`
  const log = pino({ mixin: traces.logFields }, pino.destination({ dest: file, sync: true }))
  await span(node, 'greet', async () => log.info('another request'))
  await span(node, 'charge', async () => {
    log.warn('the card has expired')
    throw new Error('declined')
  }).catch(() => {})
  const lines = logs(node, 'bank', { files: [file], retainMs: 86_400_000 })
  await node.start()
  await lines.flush()
  return {}
})
