/** Makes the node's store ignore `JobSuccessor`, as a third-party driver may. */
export async function ignoreSuccessors(node): Promise<void> {
  const { batch } = await node.port('jobs')
  const { exchange } = batch
  batch.exchange = (requests, options) => {
    for (const { move } of requests.flatMap((one) => one.exchange.writes)) delete move?.successor
    return exchange(requests, options)
  }
}
