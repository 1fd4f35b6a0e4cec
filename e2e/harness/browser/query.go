package browser

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/chromedp/chromedp"
)

const prelude = `
const $ = (selector) => document.querySelector(selector);
const $$ = (selector, text = "") => [...document.querySelectorAll(selector)]
	.filter((el) => el.checkVisibility() && (el.innerText ?? "").includes(text));
`

// Eval returns the value of a JavaScript expression, in which each %s stands for
// the next argument, encoded as JSON. The expression may call $(selector) for the
// first matching element, and $$(selector, text) for the visible ones that
// contain the optional text.
func Eval[T any](b *Browser, expression string, args ...any) T {
	b.t.Helper()
	return run(b, evaluate[T](b.expand(expression, args)))
}

// Until waits until an expression, written as for [Eval], is truthy.
func (b *Browser) Until(expression string, args ...any) {
	b.t.Helper()
	poll[bool](b, "!!("+expression+") || null", args...)
}

// WaitForText waits for a visible element that matches selector and contains
// text. It returns all of the element's text.
func (b *Browser) WaitForText(selector, text string) string {
	b.t.Helper()
	return poll[string](b, "$$(%s, %s)[0]?.innerText", selector, text)
}

// poll waits until the page has loaded and an expression is neither null nor
// undefined. It then checks the page for horizontal scrolling.
func poll[T any](b *Browser, expression string, args ...any) T {
	b.t.Helper()
	type snapshot struct {
		Value    *T     `json:"value"`
		Path     string `json:"path"`
		Overflow int    `json:"overflow"`
	}
	expression = b.expand(expression, args)
	var s snapshot
	err := wait.Until(wait.Timeout, func() (err error) {
		// Evaluation also fails during a navigation.
		s, err = try(b, evaluate[snapshot](`{
			value: document.readyState === "complete" ? (`+expression+`) : null,
			path: location.pathname,
			overflow: $("html").scrollWidth - $("html").clientWidth,
		}`))
		if err == nil && s.Value == nil {
			return errors.New("no match")
		}
		return err
	})
	if err != nil {
		b.t.Fatalf("waiting for %s: %v\n%s shows:\n%s",
			expression, err, s.Path, Eval[string](b, "document.body.innerText"))
	}
	if s.Overflow > 0 {
		b.report("%s scrolls horizontally by %d px at a width of %d px", s.Path, s.Overflow, b.width)
	}
	return *s.Value
}

func evaluate[T any](expression string) chromedp.Action[T] {
	return chromedp.Evaluate[T]("{"+prelude+"("+expression+")}", chromedp.EvalAwaitPromise)
}

func (b *Browser) expand(expression string, args []any) string {
	b.t.Helper()
	var literals []any
	for _, arg := range args {
		literal, err := json.Marshal(arg)
		if err != nil {
			b.t.Fatal(err)
		}
		literals = append(literals, literal)
	}
	return fmt.Sprintf(expression, literals...)
}
