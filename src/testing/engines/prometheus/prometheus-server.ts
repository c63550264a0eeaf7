/**
 * A Prometheus server that scrapes and evaluates its rules every second, under the job `holdfast`. It looks for targets every
 * five seconds, so the first sample takes that long.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { enginePath } from '../availability.ts'
import { type EngineServer, startServer } from '../engine-server.ts'
import { freePort } from '../ports.ts'
import { dataFolder } from '../workspace.ts'

export interface PrometheusServerOptions {
  /** `host:port` of each process that serves `/metrics`. */
  readonly targets?: readonly string[]
  /** Absolute patterns of files that list targets (`file_sd_configs`). */
  readonly targetFiles?: readonly string[]
  /** Absolute paths. */
  readonly ruleFiles?: readonly string[]
}

export interface PrometheusSample {
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

export interface PrometheusServer extends EngineServer {
  /**
   * Runs an instant PromQL query that returns a vector.
   * @throws if Prometheus rejects the query.
   */
  query(expression: string): Promise<readonly PrometheusSample[]>
}

/** Starts a Prometheus server for tests, which scrapes and evaluates rules every second. */
export async function prometheusServer(
  options: PrometheusServerOptions = {},
): Promise<PrometheusServer> {
  const { targets = [], targetFiles = [], ruleFiles = [] } = options
  const port = await freePort()
  const folder = dataFolder('prometheus')
  const url = `http://127.0.0.1:${port}`
  const job = {
    job_name: 'holdfast',
    static_configs: [{ targets }],
    file_sd_configs: targetFiles.map((file) => ({ files: [file], refresh_interval: '1s' })),
  }
  const global = { scrape_interval: '1s', evaluation_interval: '1s' }
  const configuration = { global, rule_files: ruleFiles, scrape_configs: [job] }
  writeFileSync(join(folder, 'prometheus.yml'), JSON.stringify(configuration))
  const server = await startServer({
    name: 'prometheus',
    url,
    port,
    folder,
    file: enginePath('prometheus'),
    args: [
      '--config.file=prometheus.yml',
      '--storage.tsdb.path=data',
      `--web.listen-address=127.0.0.1:${port}`,
    ],
    isReady: async () => (await fetch(`${url}/-/ready`, { signal: AbortSignal.timeout(2_000) })).ok,
  })
  return { ...server, query: (expression) => query(url, expression) }
}

async function query(url: string, expression: string): Promise<readonly PrometheusSample[]> {
  const response = await fetch(`${url}/api/v1/query?query=${encodeURIComponent(expression)}`)
  if (!response.ok) throw new Error(`Prometheus refuses ${expression}: ${await response.text()}`)
  const { data } = (await response.json()) as {
    data: { result: { metric: Record<string, string>; value: [number, string] }[] }
  }
  return data.result.map(({ metric, value }) => ({ labels: metric, value: Number(value[1]) }))
}
