/** Sidequest runs classes that it imports by their file. This one calls the handler of the benchmark. */
import { createRequire } from 'node:module'
import { pathToFileURL } from 'node:url'

const peer = createRequire(new URL('../peers/package.json', import.meta.url))

/** Loads the module build, which is the one that Sidequest's own imports get. */
export const importSidequest = (name) =>
  import(pathToFileURL(peer.resolve(`@sidequest/${name}`).replace(/\.cjs$/, '.js')))

const { Job } = await importSidequest('core')

export class BenchJob extends Job {
  static handler

  run(input) {
    return BenchJob.handler(input, this.attempt)
  }
}
