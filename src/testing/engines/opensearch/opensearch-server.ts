/**
 * One OpenSearch node, without the security plugin. It needs many seconds to start: use one for a whole file of tests.
 */
import { dirname } from 'node:path'
import { enginePath } from '../available.ts'
import { type EngineServer, runningServer, startServer } from '../engine-server.ts'
import { freePorts } from '../ports.ts'
import { dataFolder } from '../workspace.ts'

/** Starts one OpenSearch node for tests, without the security plugin. This takes many seconds. */
export async function opensearchServer(): Promise<EngineServer> {
  const running = runningServer('opensearch')
  if (running !== undefined) return running
  const [port = 0, transportPort = 0] = await freePorts(2)
  const folder = dataFolder('opensearch')
  const jars = dirname(enginePath('opensearch'))
  const url = `http://127.0.0.1:${port}`
  return startServer({
    name: 'opensearch',
    url,
    port,
    folder,
    file: 'java',
    args: [
      ...['-Xmx512m', '-XX:+UseSerialGC', '-XX:-UsePerfData', '-XX:TieredStopAtLevel=1'],
      ...['-Djava.net.preferIPv4Stack=true', '-cp', `${jars}:${jars}/*`, 'OpenSearchNode'],
      ...[`path.home=${folder}`, 'discovery.type=single-node', 'node.processors=1'],
      ...['network.host=127.0.0.1', `http.port=${port}`, `transport.port=${transportPort}`],
      'cluster.routing.allocation.disk.threshold_enabled=false', // a nearly full disk would refuse writes
    ],
    async answers() {
      const health = `${url}/_cluster/health?wait_for_status=yellow&timeout=1s`
      return (await fetch(health, { signal: AbortSignal.timeout(5_000) })).ok
    },
    startWithinMs: 240_000,
  })
}
