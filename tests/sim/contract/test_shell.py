"""The simulation's shell and utilities beside the real ones: exit code, output and files are the same."""

from __future__ import annotations

import io
import shutil
import subprocess

import pytest

from tests.sim.programs import NotPlayed
from tests.sim.shell.interpreter import Shell
from tests.sim.shell.streams import Call
from tests.sim.shell.syntax import parse

ENV = {"PATH": "/usr/bin:/bin", "LC_ALL": "C"}

GIVEN = "one two three\n  four \n"

SCRIPTS = r"""
printf '[%s]' "$0" "$#" "$@" $@ "$*" "x$@y" "" "${9:-no thing}" ${1:+"a $1"} ${9:+x}; echo
set --; for each in "$@"; do echo no; done; set -- "$@" 'a b'; for each; do echo "$each"; done
p=/a/b.c/d.e; echo ${p%/*} ${p%%.*} ${p#*/} "${p##*/}" "${p#'/a'}" "${p%'*'}"
a=$(echo x; echo; false); echo "$? [$a]"; b= ; echo "[$b]" $b '$b' \$b "\$b \x"
false && echo a || echo b; ! true; echo $?; true || echo c; { false; }; echo $?
set -e; false || :; ! true; false && :; f() { false; echo in; }; f && echo tested; f; echo never
set -e; if false; then :; fi; (false); echo never
set -u; echo "${x:-}"; echo "$x"; echo never
trap 'echo bye; rm -f made' EXIT; echo a >made; exit 3
f() { echo "$1"; return 4; echo never; }; f a; echo "$? $1"; (exit 5); echo $?; (v=1); echo "[${v:-}]"
for n in 1 2 3; do [ $n != 1 ] || continue; [ $n -lt 3 ] || break; echo $n; done; until true; do :; done
for v in a.res ' b ' ''; do case $v in *.res) echo res ;; '' | x*) ;; *" b "*) echo b ;; esac; done
if false; then echo 1; elif [ -z "" ] && [ a ]; then echo 2; else echo 3; fi; [ ! -e no -a -d etc ]; echo $?
read -r a b; echo "$a|$b"; IFS= read -r line; echo "[$line]"; read -r end; echo $?
while read -r address names; do echo "$names"; done <etc/hosts; cat <missing; echo $?
echo a >f; echo b >>f; cat f missing 2>/dev/null; echo $?
{ echo e >&2; } 2>g; cat g missing 2>&1 >h | cut -d : -f 1
echo etc/* "etc/*" etc/*.none e[s-u]c/h?sts; cd etc && ls -d hosts missing; echo $?; cd -- no || exit
exec 2>/dev/null; no-such-program; echo $?; command -v no-such-program || exec expr 1 + "$#"; echo never
export A=1; B=2; C=3 printenv A B C; sh -c 'echo "$0 $1 $A $B"' x y
umask 077; mkdir -p a/b; mkdir -m 750 c; echo x >a/f; cp -p etc/hosts a/h; chmod 640 a/f; mv a/f c/f; sync c/f; touch t
rm missing; echo $?; rm -f missing; rm -rf etc; install --directory --mode=750 d; dirname -- /a/b; dirname a; seq 2
base64 --wrap=0; echo; base64 etc/hosts | base64 --decode | dd of=copy conv=fsync status=none; sha256sum <copy
head -n 1 etc/hosts; head -c 4 etc/hosts; tail --lines=1 etc/hosts; printf 'a\na\nb c\n' | uniq | cut -d ' ' -f 2
cmp -s - etc/hosts; echo $?; cat etc/hosts | cmp -s - etc/hosts; echo $?; cmp -s - missing; echo $?
cmp --silent --bytes=2 /dev/zero etc/hosts; echo $?
grep -qs n1 missing; echo $?; grep -E '^10|none' etc/hosts
grep -qrE --exclude=hosts n1 etc; echo $?; grep -l 'n[0-9]' etc/*; grep -hs '^127[[:space:].]' etc/*
grep -qF '(' etc/hosts
grep -c n1 etc/hosts; grep -c none etc/hosts; grep -o 'n[0-9]*' etc/hosts; grep -El -e '^(a|no)' -e first etc/*
a=7; echo $((a * 100)) $((3 - a)); echo 'p: 1/2 3 4' | { IFS=' /' read -r a b c _; echo "$a|$b|$c"; }
touch etc/.dot; ls -A etc; head -n 1 missing etc/*
sed 's/#.*//; s/[[:space:]]\{1,\}/ /g' etc/hosts; sed -n 's/^10\(.\)/&\1/p' etc/hosts; sed -i '/^127.*t$/d' etc/hosts
chown --reference=etc/hosts etc/other; echo $?; chown --reference=missing etc/other; echo $?
du --total --apparent-size --block-size=1M etc/*
find etc -maxdepth 1 -name 'ho*' -newerct @5 -print -quit; find etc/ -maxdepth 1 -name '*' -mmin +10 -delete
mkdir to; tar -cz --exclude='etc/oth*' etc | base64 >../packed; base64 --decode <../packed | tar -C to -xz
""".strip().splitlines()


class RealPrograms:
    which = staticmethod(shutil.which)

    def run(self, call, *, replaces):
        done = subprocess.run(call.argv, env=call.env, cwd=call.folder, capture_output=True, text=True, check=False)
        call.output.write(done.stdout)
        return done.returncode


def make_folder(folder):
    (folder / "etc").mkdir(parents=True)
    (folder / "etc/hosts").write_text("127.0.0.1\tlocalhost\n10.0.0.1   n1 n1.lab # first\n")
    (folder / "etc/other").write_text("nothing\n")
    return folder


def list_files(folder):
    return {
        path.relative_to(folder): (path.stat().st_mode, path.is_file() and path.read_text())
        for path in folder.rglob("*")
    }


@pytest.mark.parametrize("script", SCRIPTS, ids=[script[:30] for script in SCRIPTS])
def test_a_script_does_what_it_does_in_the_real_shell(tmp_path, script):
    real = make_folder(tmp_path / "real")
    played = make_folder(tmp_path / "played")
    argv = ["sh", "-c", script, "name", "first word", "second"]
    done = subprocess.run(argv, input=GIVEN, env=ENV, cwd=real, capture_output=True, text=True, check=False)
    call = Call(argv, io.StringIO(GIVEN), io.StringIO(), io.StringIO(), env=ENV, folder=str(played))
    status = Shell(RealPrograms(), call).run_arguments(argv[1:])
    assert (status, call.output.getvalue()) == (done.returncode, done.stdout)
    assert bool(call.errors.getvalue()) == bool(done.stderr)
    assert list_files(played) == list_files(real)


@pytest.mark.parametrize("script", ["echo $((1 + 1 + 1))", "cat <<END\nEND", "if true; then :"])
def test_what_the_shell_does_not_have_is_refused(script):
    with pytest.raises(NotPlayed):
        parse(script)
