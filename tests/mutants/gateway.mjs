/** Bugs in what the reverse proxy sends again, and in what it then says. */
const file = 'src/services/gateway/reverse-proxy.ts'
const mutant = (id, from, to, breaks) => ({ id, scenario: 'proxy', file, from, to, breaks })

export const proxying = [
  mutant(
    'proxy-repeats-post',
    'sent > this.#declined && !idempotent && !safeMethods.has(method)',
    'false',
    'a POST whose response was lost goes to a second endpoint',
  ),
  mutant(
    'proxy-keeps-connecting',
    'if (!attempt.forwarded.isSent) this.#drop(attempt)',
    'void attempt',
    'a slow connection delivers a POST that has gone elsewhere meanwhile',
  ),
  mutant(
    'proxy-denies-lost-request',
    'this.#abandoned > this.#misdirected ?',
    'this.#abandoned > 1 ?',
    'a request that an endpoint has got is reported as not applied',
  ),
]
