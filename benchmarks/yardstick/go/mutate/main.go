// Command mutate rewrites Go files into mutant schemata (Untch, Offutt and Harrold, 1993): all mutants are compiled
// into one program, and package switches turns them on at run time. Every line keeps its number.
//
// It reads a job as JSON from stdin, and writes the list of mutants as JSON to stdout.
package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"slices"
	"sort"
	"strings"
)

type job struct {
	Files []struct {
		Name, Source, Target string
		Mutate               bool // otherwise, only the file's loops are bounded
	}
	// Omitted lists the mutants that do not compile. They keep their ids, so that the other ids stay the same.
	Omitted []int
}

type mutant struct {
	ID       int    `json:"id"`
	File     string `json:"file"`
	Line     int    `json:"line"`
	Column   int    `json:"column"`
	LastLine int    `json:"last_line"`
	Function string `json:"function"`
	Change   string `json:"change"`
	Code     string `json:"code"`
}

// The rewritten code uses these names, which are unlikely to collide with a library's names.
const (
	switches   = "mutantSwitches"
	iterations = "mutantIterations"
)

// Code that only prints or asserts is not mutated, because its mutants are harmless in a correct library.
var (
	printingFunction = regexp.MustCompile(`^(String|GoString|Error|Describe\w*)$`)
	printingCall     = regexp.MustCompile(
		`(?i)^(panic|trace|assert|[\w.()]*logger(\(\))?\.|[\w.]*log\.(debug|info|warn|error|fatal|panic|print))`)
)

var comparisons = map[token.Token]struct{ function, mutated string }{
	token.LSS: {"Less", "<="},
	token.LEQ: {"LessOrEqual", "<"},
	token.GTR: {"Greater", ">="},
	token.GEQ: {"GreaterOrEqual", ">"},
}

var (
	arithmetic = map[token.Token]string{token.ADD: "Plus", token.SUB: "Minus"}
	extremes   = map[string]string{"min": "Min", "max": "Max"}
)

// An edit replaces the bytes between two offsets. Edits at the same offset are applied in the order of their ranks.
type edit struct {
	from, to, rank int
	text           string
}

// A rewriter collects the mutants of all files, and the edits of the current file.
type rewriter struct {
	omitted        []int
	mutants        []mutant
	positions      *token.FileSet
	file, function string
	source         []byte
	edits          []edit
}

func (r *rewriter) offset(position token.Pos) int {
	return r.positions.PositionFor(position, false).Offset
}

func (r *rewriter) text(node ast.Node) string {
	return string(r.source[r.offset(node.Pos()):r.offset(node.End())])
}

// add lists a mutant, and returns its id and whether to compile it in.
func (r *rewriter) add(node ast.Node, change string) (int, bool) {
	id := len(r.mutants)
	start := r.positions.PositionFor(node.Pos(), false)
	end := r.positions.PositionFor(node.End(), false)
	code := strings.Join(strings.Fields(r.text(node)), " ")
	r.mutants = append(r.mutants, mutant{id, r.file, start.Line, start.Column, end.Line, r.function, change, code})
	return id, !slices.Contains(r.omitted, id)
}

// wrap puts text around a node. It must be called for outer nodes first.
func (r *rewriter) wrap(node ast.Node, before, after string) {
	from, to := r.offset(node.Pos()), r.offset(node.End())
	rank := len(r.edits) + 1
	r.edits = append(r.edits, edit{from, from, rank, before}, edit{to, to, -rank, after})
}

func (r *rewriter) replace(position token.Pos, length int, text string) {
	from := r.offset(position)
	r.edits = append(r.edits, edit{from, from + length, len(r.edits) + 1, text})
}

func (r *rewriter) onlyPrints(statement ast.Stmt) bool {
	switch statement := statement.(type) {
	case *ast.ExprStmt:
		return printingCall.MatchString(r.text(statement))
	case *ast.BlockStmt:
		return !slices.ContainsFunc(statement.List, func(inner ast.Stmt) bool { return !r.onlyPrints(inner) })
	case *ast.IfStmt:
		return r.onlyPrints(statement.Body) && (statement.Else == nil || r.onlyPrints(statement.Else))
	}
	return false
}

// mutate adds the mutants of one node, and reports whether to visit the node's children.
func (r *rewriter) mutate(node ast.Node) bool {
	if statement, ok := node.(ast.Stmt); ok && r.onlyPrints(statement) {
		return false
	}
	switch node := node.(type) {
	case *ast.BlockStmt:
		r.dropStatements(node.List)
	case *ast.CaseClause:
		r.dropStatements(node.Body)
	case *ast.CommClause:
		r.dropStatements(node.Body)
	case *ast.IfStmt:
		r.force(node.Cond, true, "make the condition true")
		r.force(node.Cond, false, "make the condition false")
	case *ast.KeyValueExpr:
		r.dropField(node)
	case *ast.CallExpr:
		r.mutateExtreme(node)
	case *ast.BinaryExpr:
		r.mutateOperator(node)
	}
	return true
}

func (r *rewriter) dropStatements(statements []ast.Stmt) {
	for _, statement := range statements {
		if !isDroppable(statement) || r.onlyPrints(statement) {
			continue
		}
		if id, ok := r.add(statement, "drop the statement"); ok {
			r.wrap(statement, fmt.Sprintf("if !%s.Acts(%d) { ", switches, id), " }")
		}
	}
}

func isDroppable(statement ast.Stmt) bool {
	switch statement := statement.(type) {
	case *ast.ExprStmt, *ast.IncDecStmt:
		return true
	case *ast.AssignStmt:
		return statement.Tok != token.DEFINE
	}
	return false
}

func (r *rewriter) force(condition ast.Expr, value bool, change string) {
	if id, ok := r.add(condition, change); ok {
		r.wrap(condition, fmt.Sprintf("%s.Replace(%d, %v, ", switches, id, value), ")")
	}
}

func (r *rewriter) dropField(field *ast.KeyValueExpr) {
	switch field.Value.(type) {
	case *ast.BasicLit, *ast.CompositeLit: // a literal may depend on the field for its type
		return
	}
	if value := r.text(field.Value); value == "nil" || value == "false" {
		return
	}
	if id, ok := r.add(field, "drop the field"); ok {
		r.wrap(field.Value, fmt.Sprintf("%s.Zero(%d, ", switches, id), ")")
	}
}

func (r *rewriter) mutateExtreme(call *ast.CallExpr) {
	function, isExtreme := extremes[r.text(call.Fun)]
	if !isExtreme || len(call.Args) != 2 {
		return
	}
	id, ok := r.add(call, "take the first argument")
	r.add(call, "take the second argument")
	if ok {
		r.replace(call.Pos(), int(call.Lparen+1-call.Pos()), fmt.Sprintf("%s.%s(%d, ", switches, function, id))
	}
}

func (r *rewriter) mutateOperator(node *ast.BinaryExpr) {
	if comparison, ok := comparisons[node.Op]; ok {
		r.callInstead(node, comparison.function, fmt.Sprintf("replace %s by %s", node.Op, comparison.mutated))
	}
	if function, ok := arithmetic[node.Op]; ok && r.text(node.Y) == "1" {
		r.callInstead(node, function, fmt.Sprintf("drop the %s 1", node.Op))
	}
	if node.Op != token.LAND && node.Op != token.LOR {
		return
	}
	for _, operand := range []ast.Expr{node.X, node.Y} {
		// In a chain such as a && b && c, the operands are dropped one at a time.
		if inner, ok := operand.(*ast.BinaryExpr); !ok || inner.Op != node.Op {
			r.force(operand, node.Op == token.LAND, fmt.Sprintf("drop the operand of %s", node.Op))
		}
	}
}

// callInstead replaces an operator by a function of package switches.
func (r *rewriter) callInstead(node *ast.BinaryExpr, function, change string) {
	if id, ok := r.add(node, change); ok {
		r.wrap(node, fmt.Sprintf("%s.%s(%d, ", switches, function, id), ")")
		r.replace(node.OpPos, len(node.Op.String()), ",")
	}
}

// boundLoops makes the loops of a function count their iterations. Range loops end by themselves.
func (r *rewriter) boundLoops(body *ast.BlockStmt) {
	isDeclared := false
	ast.Inspect(body, func(node ast.Node) bool {
		if loop, ok := node.(*ast.ForStmt); ok {
			if !isDeclared {
				r.replace(body.Lbrace+1, 0, fmt.Sprintf("var %s int;", iterations))
				isDeclared = true
			}
			r.replace(loop.Body.Lbrace+1, 0, fmt.Sprintf("%s.Iterate(&%s);", switches, iterations))
		}
		return true
	})
}

// rewrite returns the new text of a file.
func (r *rewriter) rewrite(name string, source []byte, mutates bool) []byte {
	r.file, r.source, r.edits = name, source, nil
	tree, err := parser.ParseFile(r.positions, name, source, parser.ParseComments)
	must(err)
	for _, declaration := range tree.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok || function.Body == nil {
			continue
		}
		r.function = function.Name.Name
		r.boundLoops(function.Body)
		if mutates && !ast.IsGenerated(tree) && !printingFunction.MatchString(r.function) {
			ast.Inspect(function.Body, r.mutate)
		}
	}
	if len(r.edits) > 0 {
		r.replace(tree.Name.End(), 0, fmt.Sprintf(`; import %s "raftproof/yardstick/switches"`, switches))
	}
	return applyEdits(source, r.edits)
}

func applyEdits(source []byte, edits []edit) (result []byte) {
	sort.Slice(edits, func(i, j int) bool {
		if edits[i].from != edits[j].from {
			return edits[i].from < edits[j].from
		}
		return edits[i].rank < edits[j].rank
	})
	copied := 0
	for _, edit := range edits {
		result = append(result, source[copied:edit.from]...)
		result = append(result, edit.text...)
		copied = edit.to
	}
	return append(result, source[copied:]...)
}

func main() {
	var job job
	must(json.NewDecoder(os.Stdin).Decode(&job))
	r := rewriter{omitted: job.Omitted, mutants: []mutant{}, positions: token.NewFileSet()}
	for _, file := range job.Files {
		source, err := os.ReadFile(file.Source)
		must(err)
		must(os.WriteFile(file.Target, r.rewrite(file.Name, source, file.Mutate), 0o644))
	}
	must(json.NewEncoder(os.Stdout).Encode(r.mutants))
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
