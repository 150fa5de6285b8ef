// The findings of `ottla doctor`, above the list of topics.

import { explain, get, session } from './api.js'
import { make, styled, update } from './elements.js'
import { count } from './format.js'

// The checks ask every broker about all its partitions, groups and clients.
const INTERVAL_MS = 20_000
const MAX_FINDINGS = 20
const MAX_AFFECTED = 5
const STYLES = { error: 'bad', warning: 'warning', skipped: 'soft', info: 'soft' }

export function healthPanel() {
  const element = make('section', { class: 'card health', 'aria-label': 'Health', hidden: !session.diagnostics },
    make('p', { class: 'soft' }, 'Checking the cluster and its clients…'))
  let due = 0

  // Returns at once, so that slow checks do not hold up the rest of the view.
  function refresh() {
    if (!session.diagnostics || Date.now() < due) return
    due = Infinity
    const began = Date.now()
    get('doctor').then(content, error => [make('p', { class: 'warning' }, explain(error))]).then(children => {
      // Replacing the content would close the findings that the viewer has opened.
      const opened = new Set([...element.querySelectorAll('details[open]')].map(details => details.dataset.key))
      for (const child of children) child.open ||= opened.has(child.dataset.key)
      update(element, children)
      due = Date.now() + Math.max(INTERVAL_MS, 10 * (Date.now() - began))
    })
  }
  return { element, refresh }
}

function content({ subjects, findings }) {
  const isHealthy = findings.every(finding => finding.severity === 'info')
  const more = findings.length - MAX_FINDINGS
  return [
    isHealthy && make('p', {}, styled('good tag', 'OK'), ' ', styled('soft', `No problems found in ${subjects.join(', ')}.`)),
    ...findings.slice(0, MAX_FINDINGS).map(details),
    more > 0 && make('p', { class: 'soft' }, `${count(more, 'more finding')}. Run ottla doctor to see all of them.`),
  ].filter(Boolean)
}

// Backticks mark commands in the texts.
const withCode = text => text.split('`').map((part, index) => index % 2 ? make('code', {}, part) : part)

function details({ severity, problem, affected, evidence, advice, command, cause }) {
  const more = affected.length - MAX_AFFECTED
  const names = affected.slice(0, MAX_AFFECTED).join(', ') + (more > 0 ? ` and ${more} more` : '')
  const title = problem[0].toUpperCase() + problem.slice(1)
  return make('details', { class: cause && 'effect', 'data-key': `${problem} ${affected[0]}` },
    make('summary', {}, styled(`${STYLES[severity]} tag`, severity.toUpperCase()), ' ', make('b', {}, title), ': ', names,
      evidence && make('p', { class: 'soft' }, evidence)),
    make('p', {}, withCode(advice)),
    command && make('pre', {}, command))
}
