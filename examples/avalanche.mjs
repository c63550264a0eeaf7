/** Avalanche: one hanging dependency takes all of a server's workers, unless a circuit breaker cuts it off. (simulated) */
import {
  bulkhead,
  circuitBreaker,
  limiter,
  policy,
  timeout,
  tokenBucket,
} from 'holdfast/resilience'
import { sleep } from 'holdfast/runtime'
import { inVirtualTime } from 'holdfast/testing'

/** For 20 seconds, a server with 20 workers gets ten product pages and ten checkouts a second. */
async function serve(title, rules) {
  await inVirtualTime(async (world, runtime) => {
    const node = world.node(runtime, { observe: [] })
    const workers = policy(node, 'workers', [bulkhead({ concurrency: 20 })])
    const guarded = rules && policy(node, 'reviews', rules)
    let reviewCalls = 0
    async function reviews() {
      reviewCalls += 1
      await sleep(runtime.timers, 30_000) // the service hangs
      throw new Error('connection reset')
    }
    const page = guarded ? () => guarded.run(reviews, { fallback: () => 'no reviews' }) : reviews
    const checkout = () => sleep(runtime.timers, 50) // needs no reviews

    const [pages, checkouts] = [[], []]
    const request = (handler) =>
      workers.run(handler).then(
        () => true,
        () => false,
      )
    for (let tick = 0; tick < 200; tick++) {
      pages.push(request(page))
      checkouts.push(request(checkout))
      await sleep(runtime.timers, 100)
    }
    const served = async (all) =>
      `${(await Promise.all(all)).filter(Boolean).length} of ${all.length}`
    console.log(`${title}:\n  checkouts served: ${await served(checkouts)}`)
    console.log(
      `  pages served: ${await served(pages)}\n  calls to the hanging service: ${reviewCalls}`,
    )
    await node.stop()
  })
}
console.log('The review service hangs. Product pages call it, and checkouts do not.')
await serve('Unprotected')
await serve('With a timeout, a circuit breaker, and pages that degrade to "no reviews"', [
  circuitBreaker({ failureShareMax: 0.5, openMs: 10_000 }),
  timeout({ timeoutMs: 500 }),
])

await inVirtualTime(async (world, runtime) => {
  const node = world.node(runtime)
  const rate = tokenBucket({ count: 10, everyMs: 60_000 })
  const perUser = limiter(node, 'user', { rate, outage: 'allow' })
  const answers = await Promise.all(Array.from({ length: 50 }, () => perUser.take('bot')))
  const { length } = answers.filter(({ allowed }) => allowed)
  console.log(`A rate limit of 10 a minute admits ${length} of a burst of ${answers.length}.`)
  await node.stop()
})
console.log(
  '\nNotice: checkouts failed although they never call the broken service. Failing fast kept the workers free.',
)
