/** Set-up that the tests of jobs share. */
import { job } from 'holdfast/jobs'
import { hang } from '../virtual-time.ts'

export const writesOf = (requests) => requests.flatMap(({ exchange }) => exchange.writes)

export const respondToAll = (requests, result) =>
  requests.map(({ exchange }) => ({
    written: exchange.writes.map(() => result),
    taken: [],
    unreported: [],
  }))

/** Starts the job "x", whose handler never returns. */
export async function startHanging({ node, pass }, options, definition) {
  const work = job(node, 'a', definition)
  const contexts = []
  const worker = work.consume((_, context) => hang(contexts.push(context)), options)
  await work.begin(1, { id: 'x' })
  await pass(50)
  return { work, worker, contexts, signal: contexts[0].signal }
}

export const cancelNew = async (mail, id?) => mail.cancel((await mail.begin(0, { id })).id)
