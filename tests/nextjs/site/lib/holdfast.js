import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job, workflow } from 'holdfast/jobs'

export const node = holdfast({
  namespace: 'web',
  singleton: true,
  otherwise: sqlite(process.env.DATABASE_FILE ?? 'web.db'),
})

export const mail = job(node, 'mail')
mail.consume((to) => `Hello, ${to}`, { concurrency: 4 })

export const signup = workflow(node, 'signup', {}, (to, flow) => flow.run('welcome', mail, to))
