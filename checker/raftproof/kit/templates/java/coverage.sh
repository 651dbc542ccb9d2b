#!/bin/sh
# Judge the adapter, and list the library's code that never ran. Arguments go to raftproof.
set -e
mvn -q
classes=target/classes
sources=.
# LIBRARY: for a dependency from Maven, name its jar, and unpack its sources.
# classes=target/dependency/microraft-0.9.jar
# sources=target/sources
# mvn -q dependency:unpack -Dartifact=io.microraft:microraft:0.9:jar:sources -DoutputDirectory=$sources

data=target/coverage
rm -rf $data
path='target/classes:target/dependency/*'
# The kit may rewrite classes as it loads them, so JaCoCo must keep the classes that have really run.
options=destfile=$data/jacoco.exec,classdumpdir=$data/classes,inclnolocationclasses=true
agent=$(echo target/dependency/org.jacoco.agent-*-runtime.jar)
exec raftproof judge adapter "java -javaagent:$agent=$options -cp $path Adapter" "$@" \
    --lcov "java -cp '$path' Lcov $data '$classes' '$sources'"
